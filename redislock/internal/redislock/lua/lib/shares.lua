-- A read-write lock or a semaphore in pawl's own layout is a hash: its kind, its limit, how much of that is used, and
-- "<weight> <token>" for each hold. k.expiries says until when each hold lives.
local now, keys, holders, weighted = import('now'), import('keys'), import('holders'), import('weighted')
local shares = {}

-- extend lets both keys live for at least ttl, and equally long: a sorted set that became empty has lost its TTL.
function shares.extend(k, ttl)
  keys.extend(k.expiries, math.max(ttl, redis.call('PTTL', k.lock)))
  keys.extend(k.lock, ttl)
end

-- save backs up a hold until its expiry.
function shares.save(k, id) import('evicted').saveShare(k.lock, id, keys.expiry(k.expiries, id) - now.ms) end

function shares.add(k, id, weight, token, ttl)
  redis.call('HSET', k.lock, id, decimal(weight) .. ' ' .. token)
  redis.call('HINCRBY', k.lock, 'used', decimal(weight))
  redis.call('ZADD', k.expiries, decimal(now.ms + ttl), id)
  if script.index then shares.save(k, id) end
  shares.extend(k, ttl)
end

-- remove removes a hold, and returns its weight, or nil if there is none.
function shares.remove(k, id)
  local weight = string.match(redis.call('HGET', k.lock, id) or '', '^%d+')
  redis.call('ZREM', k.expiries, id)
  if script.index then import('backups').remove(k.lock, id) end
  if not weight then return nil end
  redis.call('HDEL', k.lock, id)
  holders.delete(k, id, true)
  redis.call('HINCRBY', k.lock, 'used', '-' .. weight)
  return tonumber(weight)
end

-- restoreExpiries lets all holds end with the lock, if k.expiries has gone before it. They would otherwise stay for as
-- long as others extend the lock.
function shares.restoreExpiries(k)
  local left = redis.call('PTTL', k.lock)
  if left < 0 then return end
  for _, id in ipairs(redis.call('HKEYS', k.lock)) do
    if string.find(id, ':', 1, true) then redis.call('ZADD', k.expiries, decimal(now.ms + left + 1), id) end
  end
  keys.extend(k.expiries, left + 1000)
end

-- In a lock that was stored on Redis 7.2.0 to 7.2.4, a weight that is a multiple of this may be missing from used, and
-- its field may have no expiry.
local round = 100000000

-- suspect reports whether used may be too low. For a read-write lock the number of holds shows that. In a large
-- semaphore only counting does, which takes too long beyond a thousand holds.
local function suspect(k, kind, used, limit)
  if used == 0 then return redis.call('HLEN', k.lock) > 3 end
  local holds = redis.call('ZCARD', k.expiries)
  return used < holds or kind == 'permits' and limit >= round and holds <= 1000
end

-- recount sets used to the sum of the holds, and returns that.
local function recount(k, used)
  local all, left, sum = redis.call('HGETALL', k.lock), redis.call('PTTL', k.lock), 0
  for i = 1, #all, 2 do
    local id = all[i]
    local weight = string.find(id, ':', 1, true) and tonumber(string.match(all[i + 1], '^%d+') or '')
    if weight and not keys.expiry(k.expiries, id) then
      if left < 0 then -- it was never granted, since a grant sets a TTL
        redis.call('HDEL', k.lock, id)
        holders.delete(k, id, true)
        weight = 0
      else
        redis.call('ZADD', k.expiries, decimal(now.ms + left + 1), id)
        keys.extend(k.expiries, left + 1000)
      end
    end
    sum = sum + (weight or 0)
  end
  if sum ~= used then redis.call('HSET', k.lock, 'used', decimal(sum)) end
  return sum
end

-- expire removes expired holds. It returns how much is used and the limit, or nil if the lock does not exist.
function shares.expire(k)
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', k.expiries, '-inf', decimal(now.ms))) do shares.remove(k, id) end
  local state = redis.call('HMGET', k.lock, 'used', 'limit', 'kind')
  local used, limit = tonumber(state[1] or ''), tonumber(state[2] or '')
  if not used or not limit or state[3] ~= 'read' and state[3] ~= 'permits' then return nil end
  if suspect(k, state[3], used, limit) then used = recount(k, used) end
  if used > 0 and redis.call('EXISTS', k.expiries) == 0 then shares.restoreExpiries(k) end
  return used, limit
end

-- shorten lets both keys end with the last hold, if a released one has given them a longer TTL. The name would
-- otherwise keep its kind for that long.
local function shorten(k)
  local last = tonumber(redis.call('ZRANGE', k.expiries, '-1', '-1', 'WITHSCORES')[2] or '')
  local ttl = last and last - now.ms + 1
  if not ttl or redis.call('PTTL', k.lock) <= ttl then return end
  keys.expire(k.lock, ttl)
  keys.expire(k.expiries, ttl)
end

-- admit admits the next waiters. If nobody waits, the lock ends with its last hold.
function shares.admit(k)
  local used, limit = shares.expire(k)
  if not used then return end
  weighted.admit(k, limit - used)
  if redis.call('EXISTS', k.queue) == 1 then return end
  if used == 0 then redis.call('DEL', k.lock, k.expiries) else shorten(k) end
end

return shares
