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

-- marker is the key that holds the limit of a semaphore which pawl created in Redisson's layout.
local function marker() return string.sub(line, 1, -5) .. 'created' end

-- idle reports whether key is a semaphore or a read-write lock that nobody uses any more, and removes it. In Redisson's
-- layout the key may be the application's, so it must have pawl's marker, and the value that the marker gives.
local function idle(key)
  if redis.call('EXISTS', line) == 1 then return false end
  if not set then return redis.pcall('HGET', key, 'used') == '0' and redis.call('DEL', key) == 1 end
  local free, limit = redis.pcall('GET', key), tonumber(redis.call('GET', marker()) or '')
  if not limit or type(free) ~= 'string' or tonumber(free) ~= limit - redis.call('ZCARD', set) or
    redis.call('ZCOUNT', set, '(' .. time[1] * 1000 + math.floor(time[2] / 1000), '+inf') > 0 then
    return false
  end
  return redis.call('DEL', key, set, marker()) > 0
end
