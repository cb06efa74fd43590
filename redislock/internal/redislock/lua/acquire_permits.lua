-- Acquires permits of Redisson's expiring semaphore, or queues for them. k.lock is the number of free permits.
-- KEYS request.semaphore; ARGV the ID, and request.acquire
-- Replies {"new", token, limit}, or as acquire_mutex.lua does for one request.
local now, request, tokens, keys = import('now'), import('request'), import('tokens'), import('keys')
local queue, weighted, redisson, holders = import('queue'), import('weighted'), import('redisson'), import('holders')
local k, r = request.keys(request.semaphore), request.acquire(ARGV[1], 2)
local me, expiry, day = weighted.member(r), decimal(now.ms + r.ttl + 1), 86400000

-- create creates the semaphore, and returns its free permits.
local function create()
  local free = r.limit - redis.call('ZCARD', k.permits)
  redis.call('SET', k.lock, decimal(free))
  redisson.mark(k, r.limit)
  if free > 0 then redisson.publish(redisson.semaphoreChannel(k), free) end
  return free
end

-- expire removes expired permits, and returns their number.
local function expire()
  for _, m in ipairs(redis.call('ZRANGEBYSCORE', k.ownPermits, '0', decimal(now.ms))) do
    local id = string.match(m, '^(.*)/')
    redis.call('HDEL', k.tokens, id)
    holders.delete(k, id, true)
    redis.call('ZREM', k.ownPermits, m)
  end
  local count = redis.call('ZCOUNT', k.permits, '0', decimal(now.ms))
  if count > 0 then redis.call('ZREMRANGEBYSCORE', k.permits, '0', decimal(now.ms)) end
  return count
end

if queue.barred(k, r.id) then return {'barred'} end
local free = redis.pcall('GET', k.lock)
if type(free) == 'table' or free and not string.find(free, '^%-?%d+$') then return {'mismatch', keys.family(k)} end

local expired = expire()
if not free then
  free = create()
elseif expired > 0 then
  free = redis.call('INCRBY', k.lock, decimal(expired))
  if free > 0 then redisson.publish(redisson.semaphoreChannel(k), free) end
end
free = tonumber(free)
local limit = free + redis.call('ZCARD', k.permits)
if limit ~= r.limit and keys.deleteIdle(k) then free, limit = create(), r.limit end
if r.weight > limit then return {'mismatch', 'permits', limit} end

if redis.call('ZSCORE', k.permits, r.names[1]) then
  for i, name in ipairs(r.names) do
    redis.call('ZADD', k.permits, 'XX', 'GT', expiry, name)
    redis.call('ZADD', k.ownPermits, 'XX', 'GT', expiry, r.id .. '/' .. i)
  end
  return {'again', redis.call('HGET', k.tokens, r.id) or tokens.reserve(k, 1), limit}
end

local retryAt = queue.yielded(k) or weighted.blocked(k, r, free)
if not retryAt then
  local first = tokens.reserve(k, 1)
  redis.call('DECRBY', k.lock, decimal(r.weight))
  for i, name in ipairs(r.names) do
    redis.call('ZADD', k.permits, expiry, name)
    redis.call('ZADD', k.ownPermits, expiry, r.id .. '/' .. i)
  end
  local left = redis.call('PTTL', k.lock)
  if left > 0 then -- somebody else gave the semaphore a TTL; it must outlive this hold
    keys.extend(k.lock, r.ttl + day)
    keys.extend(k.permits, math.max(left, r.ttl + day))
  elseif tonumber(redis.call('GET', k.marker) or '') == limit then
    redisson.mark(k, limit)
  end
  redis.call('HSET', k.tokens, r.id, first)
  keys.extend(k.tokens, r.ttl + day)
  keys.extend(k.ownPermits, r.ttl + day)
  holders.set(k, r, true)
  queue.remove(k, me)
  return {'new', first, limit}
end

if r.alive then queue.add(k, me, r) end
local next = redis.call('ZRANGE', k.permits, '0', '0', 'WITHSCORES')[2]
local owner = string.match(redis.call('ZRANGE', k.ownPermits, '0', '0')[1] or '', '^(.*)/')
local remaining = next and free < r.weight and math.max(1, tonumber(next) - now.ms) or 0
local who = owner and holders.get(k, owner, true)
return import('refusal').held(remaining, retryAt, queue.position(k, me), owner, who)
