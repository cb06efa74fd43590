-- Changes the limit of Redisson's expiring semaphore in use, and lets those in who fit now.
-- KEYS as in permits.lua; ARGV 1 limit
-- Replies as resize.lua does.
local sem, due, token, line, set = unpack(KEYS)
local k, me, lock, time = nil, nil, sem, redis.call('TIME')
--@ line
--@ family
--@ weights
--@ tag
--@ java
if redis.call('EXISTS', sem) == 0 or idle(sem) then return 0 end
if family(sem) ~= 'permits' then return {'mismatch', family(sem)} end
local taken = redis.call('ZCARD', set)
if taken == 0 and redis.call('EXISTS', line) == 0 then return 0 end
local free = redis.call('INCRBY', sem, ARGV[1] - redis.call('GET', sem) - taken)
if redis.call('EXISTS', marker()) == 1 then redis.call('SET', marker(), ARGV[1], 'KEEPTTL') end
if free > 0 then tell('redisson_sc:' .. tag(sem), free) end
front(free)
return 1
