-- Removes the backups of locks whose time is over.
-- KEYS 1 an index of lib/backups.lua; ARGV 1 how many at most
-- Replies how many it has removed.
local index = KEYS[1]
local due = redis.call('ZRANGEBYSCORE', index, '-inf', '(' .. decimal(import('now').ms), 'LIMIT', '0', ARGV[1])
script.primary = true -- an empty result from a replica does no harm
if #due == 0 then return 0 end

for _, lock in ipairs(due) do redis.call('DEL', index .. ':' .. lock) end
return redis.call('ZREM', index, unpack(due))
