-- Releases a lock that is one string key, if it has this value.
-- KEYS 1 lock, 2 the key that bars a late request, 3 token (fenced only)
-- ARGV 1 value, or "sha1:" and the hash of one, 2 token, 3 ms to keep the name taken, 4 the value to keep it with,
--      5 ms to bar a late request, 6 the holder's channel, 7 its message, 8 … channels on which the key is published.
--      2, 3, 5 and 7 may be empty.
-- Replies {1} if the lock was there, else {0}.
local k = {lock = KEYS[1], bar = KEYS[2], token = KEYS[3]}
local value, token, keep, keptValue, bar, holderChannel, message = unpack(ARGV)
local channels = {unpack(ARGV, 8)}

-- A full server refuses SET as the first write of a script, but not after a DEL.
local function release()
  if bar ~= '' then
    redis.call('DEL', k.bar)
    redis.call('SET', k.bar, '', 'PX', bar)
  end
  local owner = redis.pcall('GET', k.lock)
  if type(owner) ~= 'string' then return 0 end
  if string.sub(value, 1, 5) == 'sha1:' then owner = 'sha1:' .. redis.sha1hex(owner) end
  if owner ~= value then return 0 end
  local first = k.token and token ~= '' and import('tokens').first(k)
  if first and first ~= token then return 0 end
  if message ~= '' then redis.pcall('PUBLISH', holderChannel, message) end
  redis.call('DEL', k.lock)
  if keep ~= '' then
    redis.call('SET', k.lock, keptValue, 'PX', keep)
    return 1
  end
  for _, channel in ipairs(channels) do redis.pcall('PUBLISH', channel, k.lock) end
  return 1
end

return import('receipt').settle({release()})
