-- Describes the server. It writes nothing.
-- KEYS 1 any key
-- Replies {the key as the server got it, 1 if it has the commands of Redis 6.2, some sections of INFO}.
local function info(section)
  local text = redis.pcall('INFO', section)
  return type(text) == 'string' and text or ''
end

script.primary = true -- a replica is described too
local recent = true
if ARGV[1] == 'check version' then
  local reply = redis.pcall('ZRANGE', KEYS[1], '0', '0', 'BYSCORE')
  recent = not (type(reply) == 'table' and reply.err and string.find(reply.err, 'syntax', 1, true))
end
return {KEYS[1], recent and 1 or 0,
  info('server') .. info('replication') .. info('memory') .. info('stats') .. info('persistence')}
