-- family says what a key is used as: a kind, or "type:<redis type>" if it is none of ours.
local function family(key)
  local t = redis.call('TYPE', key).ok
  if t == 'hash' and redis.call('HEXISTS', key, 'mode') == 1 then return 'read' end
  local kind = t == 'hash' and redis.call('HGET', key, 'kind')
  if kind then return kind end
  if t == 'hash' and redis.call('HLEN', key) <= 1000 then
    for _, f in ipairs(redis.call('HKEYS', key)) do
      if string.find(f, ':', 1, true) then return 'exclusive' end
    end
  elseif t == 'string' and set and string.find(redis.call('GET', key), '^%-?%d+$') then
    return 'permits'
  end
  return 'type:' .. t
end

-- idle reports whether key is a semaphore or a read-write lock that nobody uses any more, and removes it. Redisson's
-- semaphores are strings; one that pawl did not make has no TTL, and stays.
local function idle(key)
  if redis.call('EXISTS', line) == 1 then return false end
  if redis.pcall('HGET', key, 'used') == '0' then return redis.call('DEL', key) == 1 end
  if not set or redis.call('TYPE', key).ok ~= 'string' or family(key) ~= 'permits' or redis.call('PTTL', key) <= 0 or
    redis.call('ZCOUNT', set, '(' .. time[1] * 1000 + math.floor(time[2] / 1000), '+inf') > 0 then
    return false
  end
  return redis.call('DEL', key, set) > 0
end
