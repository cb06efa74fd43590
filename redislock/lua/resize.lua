-- Changes the limit of a semaphore in use, and lets those in who fit now.
-- KEYS as in share.lua; ARGV 1 limit
-- Replies 1, 0 if nobody uses the name, or {"mismatch", family}.
local lock, due, token, line, holds = unpack(KEYS)
local set, k, me, time = nil, nil, nil, redis.call('TIME')
--@ line
--@ family
--@ weights
--@ shares
if redis.call('EXISTS', lock) == 0 then return 0 end
if redis.pcall('HGET', lock, 'kind') ~= 'permits' then return {'mismatch', family(lock)} end
if tidy() == 0 and redis.call('EXISTS', line) == 0 then return 0 end
redis.call('HSET', lock, 'limit', ARGV[1])
pass()
return 1
