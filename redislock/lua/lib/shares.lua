-- A read-write lock or a semaphore in pawl's own layout is a hash: its kind, its limit, how much of that is used, and
-- "<weight> <token>" for each hold. k.expiries says until when each hold lives.
local now, keys, holders, weighted = import('now'), import('keys'), import('holders'), import('weighted')
local shares = {}

-- extend lets both keys live for at least ttl, and equally long: a sorted set that became empty has lost its TTL.
function shares.extend(k, ttl)
  keys.extend(k.expiries, math.max(ttl, redis.call('PTTL', k.lock)))
  keys.extend(k.lock, ttl)
end

function shares.add(k, id, weight, token, ttl)
  redis.call('HSET', k.lock, id, decimal(weight) .. ' ' .. token)
  redis.call('HINCRBY', k.lock, 'used', decimal(weight))
  redis.call('ZADD', k.expiries, decimal(now.ms + ttl), id)
  shares.extend(k, ttl)
end

-- remove removes a hold, and returns its weight, or nil if there is none.
function shares.remove(k, id)
  local weight = string.match(redis.call('HGET', k.lock, id) or '', '^%d+')
  redis.call('ZREM', k.expiries, id)
  if not weight then return nil end
  redis.call('HDEL', k.lock, id)
  holders.delete(k, id, true)
  redis.call('HINCRBY', k.lock, 'used', '-' .. weight)
  return tonumber(weight)
end

-- restoreExpiries lets all holds end with the lock, if k.expiries has gone before it. They would otherwise stay for as
-- long as others extend the lock.
local function restoreExpiries(k)
  local left = redis.call('PTTL', k.lock)
  if left < 0 then return end
  for _, id in ipairs(redis.call('HKEYS', k.lock)) do
    if string.find(id, ':', 1, true) then redis.call('ZADD', k.expiries, decimal(now.ms + left + 1), id) end
  end
  keys.extend(k.expiries, left + 1000)
end

-- expire removes expired holds. It returns how much is used and the limit, or nil if the lock does not exist.
function shares.expire(k)
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', k.expiries, '-inf', decimal(now.ms))) do shares.remove(k, id) end
  local state = redis.call('HMGET', k.lock, 'used', 'limit')
  local used = tonumber(state[1] or '')
  if used and used > 0 and redis.call('EXISTS', k.expiries) == 0 then restoreExpiries(k) end
  return used, tonumber(state[2] or '')
end

-- admit admits the next waiters. It deletes the lock when nobody holds it or waits for it.
function shares.admit(k)
  local used, limit = shares.expire(k)
  if used then weighted.admit(k, limit - used) end
  if used == 0 and redis.call('EXISTS', k.queue) == 0 then redis.call('DEL', k.lock, k.expiries) end
end

return shares
