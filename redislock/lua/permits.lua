-- Takes permits of Redisson's expiring semaphore, or gets in line for them.
-- KEYS 1 free permits, 2 due, 3 token, 4 line, 5 set of permits by expiry, 6 tokens, 7 permits of pawl
-- ARGV 1 id, 2 ttl, 3 for how long the place counts as alive or "" not to wait, 4 span, 5 permits, 6 limit, 7 … names
--      of the permits
-- Replies {"new", token, limit}, or as lock.lua does for one request.
local sem, due, token, line, set, held, ours = unpack(KEYS)
local id, ttl, beat, k = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[5])
local me, limit, counter = id .. '*' .. k, tonumber(ARGV[6]), nil
local time = redis.call('TIME')
--@ token
--@ line
--@ family
--@ tag
--@ java
local channel = 'redisson_sc:' .. tag(sem)

if redis.call('ZSCORE', due, '!' .. id) then return {'gone'} end
local v = redis.pcall('GET', sem)
if type(v) == 'table' and idle(sem) then v = nil end
if type(v) == 'table' or v and not string.find(v, '^%-?%d+$') then return {'mismatch', family(sem)} end

-- What has expired is free again.
local over = redis.call('ZCOUNT', set, 0, ms)
if over > 0 then redis.call('ZREMRANGEBYSCORE', set, 0, ms) end
for _, m in ipairs(redis.call('ZRANGEBYSCORE', ours, 0, ms)) do
  redis.call('HDEL', held, string.match(m, '^(.*)/'))
  redis.call('ZREM', ours, m)
end
local day = 86400000
if v and over > 0 then
  v = redis.call('INCRBY', sem, over)
  if v > 0 then tell(channel, v) end
elseif not v then
  v = limit - redis.call('ZCARD', set)
  redis.call('SET', sem, v, 'PX', ttl + day)
  redis.call('SET', marker(), limit, 'PX', ttl + day)
  if v > 0 then tell(channel, v) end
end
v = tonumber(v)
local total = v + redis.call('ZCARD', set)
if total ~= limit and idle(sem) then
  v, total = limit, limit
  redis.call('SET', sem, v, 'PX', ttl + day)
  redis.call('SET', marker(), limit, 'PX', ttl + day)
end
if k > total then return {'mismatch', 'permits', total} end
if redis.call('ZSCORE', set, ARGV[7]) then
  for i = 1, k do
    redis.call('ZADD', set, 'XX', 'GT', ms + ttl + 1, ARGV[6 + i])
    redis.call('ZADD', ours, 'XX', 'GT', ms + ttl + 1, id .. '/' .. i)
  end
  return {'again', redis.call('HGET', held, id) or reserve(1), total}
end

--@ weights
local till = others() or blocked(v)
if not till then
  redis.call('DECRBY', sem, k)
  for i = 1, k do
    redis.call('ZADD', set, ms + ttl + 1, ARGV[6 + i])
    redis.call('ZADD', ours, ms + ttl + 1, id .. '/' .. i)
  end
  -- A semaphore that another client made has no TTL, and gets none.
  local left = redis.call('PTTL', sem)
  if left > 0 then
    left = math.max(left, ttl + day)
    redis.call('PEXPIRE', sem, left)
    redis.call('PEXPIRE', set, left)
    redis.call('PEXPIRE', marker(), left)
  end
  local first = reserve(1)
  redis.call('HSET', held, id, first)
  extend(held, ttl + day)
  extend(ours, ttl + day)
  drop(me)
  return {'new', first, total}
end

if beat then enqueue(me, beat) end
local next = redis.call('ZRANGE', set, 0, 0, 'WITHSCORES')[2]
local m = redis.call('ZRANGE', ours, 0, 0)[1]
return {'held', next and v < k and math.max(1, tonumber(next) - ms) or 0, till > ms and till - ms + 1 or 0, ahead(me),
  m and {string.match(m, '^(.*)/')} or {}, ''}
