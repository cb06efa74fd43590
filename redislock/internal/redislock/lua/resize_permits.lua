-- Changes the limit of Redisson's expiring semaphore, and admits those who fit now.
-- KEYS request.semaphore; ARGV 1 limit
-- Replies as resize_shared.lua does.
local request, keys, redisson = import('request'), import('keys'), import('redisson')
local k, limit = request.keys(request.semaphore), tonumber(ARGV[1])
script.mustWrite = true
if redis.call('EXISTS', k.lock) == 0 then return 0 end
if keys.family(k) ~= 'permits' then return {'mismatch', keys.family(k)} end
local live = redis.call('ZCOUNT', k.permits, '(' .. decimal(import('now').ms), '+inf')
if live + redis.call('EXISTS', k.queue) == 0 then return 0 end
local change = limit - tonumber(redis.call('GET', k.lock)) - redis.call('ZCARD', k.permits)
local free = redis.call('INCRBY', k.lock, decimal(change))
redisson.mark(k, limit, true)
if free > 0 then redisson.publish(redisson.semaphoreChannel(k), free) end
import('weighted').admit(k, free)
return 1
