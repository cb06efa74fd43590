-- A name that is shared in pawl's own layout is a hash: its kind, its limit, how much of it is used, and for each hold
-- its weight and its token. A sorted set says until when each hold lives.

-- stretch lets both live for ttl at least, and as long as each other: a sorted set that got empty comes back without
-- its TTL.
local function stretch(ttl)
  extend(lock, ttl)
  extend(holds, math.max(ttl, redis.call('PTTL', lock)))
end

-- back takes a hold away, and returns its weight, or nil if there is none.
local function back(id)
  local weight = string.match(redis.call('HGET', lock, id) or '', '^%d+')
  redis.call('ZREM', holds, id)
  if not weight then return nil end
  redis.call('HDEL', lock, id)
  redis.call('HINCRBY', lock, 'used', '-' .. weight)
  return weight
end

-- tidy takes away what has expired. It returns how much is used, and the limit; nil if the name is free.
local function tidy()
  for _, m in ipairs(redis.call('ZRANGEBYSCORE', holds, '-inf', ms)) do back(m) end
  local v = redis.call('HMGET', lock, 'used', 'limit')
  return tonumber(v[1] or nil), tonumber(v[2] or nil)
end

-- pass lets the next ones in. When nobody holds anything or waits any more, nothing is left.
local function pass()
  local used, limit = tidy()
  if used then front(limit - used) end
  if used == 0 and redis.call('EXISTS', line) == 0 then redis.call('DEL', lock, holds) end
end
