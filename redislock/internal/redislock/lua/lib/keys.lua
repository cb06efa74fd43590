-- What a lock's key is used as, and how long it lives.
local keys = {}

-- A mutex has at most four fields. A hash with more than this is none, and may be the application's, of any size.
keys.maxFields = 16

-- expire sets a key's TTL in ms. Unless that only lengthens a TTL, it must be the script's last use of the key: if the
-- clock is set back during the script, Redis 7.0 and earlier find the key expired at the next command.
function keys.expire(key, ttl)
  local written = redis.call('PEXPIRE', key, decimal(ttl)) == 1
  if written then script.replicated = false end
  script.primary = true
end

-- extend lets a key live for at least ttl ms. See expire.
function keys.extend(key, ttl)
  if redis.call('PTTL', key) < ttl then keys.expire(key, ttl) end
end

-- expiry returns the score of a member of a sorted set, or nil if it has none or the key is of another type.
function keys.expiry(set, member) return tonumber(redis.pcall('ZSCORE', set, member) or '') end

-- free returns the free permits of Redisson's semaphore, or nil if the key is missing or is something else.
function keys.free(lock)
  local text = redis.pcall('GET', lock)
  return type(text) == 'string' and string.find(text, '^%-?%d+$') and tonumber(text) or nil
end

-- isReadWriteLock reports whether a hash with the field "mode" may be one: it expires, or its other fields are owners.
function keys.isReadWriteLock(k)
  if not k.permits or redis.call('PTTL', k.lock) ~= -1 then return true end
  local size = redis.call('HLEN', k.lock)
  if size == 1 or size > keys.maxFields then return false end
  for _, field in ipairs(redis.call('HKEYS', k.lock)) do
    if field ~= 'mode' and not import('data').isOwner(field) then return false end
  end
  return true
end

-- family returns the kind that the lock is in use as, or "type:<Redis type>" if it is no lock.
function keys.family(k)
  local t = redis.call('TYPE', k.lock).ok
  if t == 'hash' then
    if redis.call('HEXISTS', k.lock, 'mode') == 1 then return keys.isReadWriteLock(k) and 'read' or 'type:hash' end
    local kind = redis.call('HGET', k.lock, 'kind')
    if kind then return kind end
    for _, field in ipairs(redis.call('HLEN', k.lock) <= keys.maxFields and redis.call('HKEYS', k.lock) or {}) do
      local isData = k.permits and import('data').recognize(k.lock, field)
      if string.find(field, ':', 1, true) and not isData then return 'exclusive' end
    end
  elseif t == 'string' and k.permits and keys.free(k.lock) then
    return 'permits'
  end
  return 'type:' .. t
end

-- deleteIdle deletes a semaphore or read-write lock that nobody uses any more, and reports whether it did. In
-- Redisson's layout the key may be the application's: it must have pawl's marker, and the value that the marker gives.
function keys.deleteIdle(k)
  if redis.call('EXISTS', k.queue) == 1 then return false end
  if not k.permits then
    local state = redis.pcall('HMGET', k.lock, 'kind', 'used')
    if state[1] ~= 'read' and state[1] ~= 'permits' or (tonumber(state[2] or '') or 1) > 0 then return false end
    for _, field in ipairs(redis.call('HKEYS', k.lock)) do -- used may be too low: see shares.lua
      if string.find(field, ':', 1, true) then return false end
    end
    return redis.call('DEL', k.lock) == 1
  end
  local free, limit = redis.pcall('GET', k.lock), tonumber(redis.call('GET', k.marker) or '')
  if not limit or type(free) ~= 'string' or redis.call('PTTL', k.lock) ~= -1 or
    tonumber(free) ~= limit - redis.call('ZCARD', k.permits) or
    redis.call('ZCOUNT', k.permits, '(' .. decimal(import('now').ms), '+inf') > 0 then
    return false
  end
  return redis.call('DEL', k.lock, k.permits, k.marker) > 0
end

return keys
