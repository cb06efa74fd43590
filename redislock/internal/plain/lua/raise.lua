-- Lets later tokens begin above one, if the lock has this value.
-- KEYS 1 lock, 2 token; ARGV 1 value, 2 token
-- Replies 1, 0 if it has not, or -1 if the token is too large.
local k, value, to = {lock = KEYS[1], token = KEYS[2]}, ARGV[1], ARGV[2]
script.mustWrite = true
if redis.pcall('GET', k.lock) ~= value then return 0 end
return import('tokens').raise(k, to)
