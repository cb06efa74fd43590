-- Releases a lock that is one string key, if it has this value.
-- KEYS 1 lock, 2 the key that bars a late request, 3 token (fenced only)
-- ARGV 1 value, or "sha1:" and the hash of one, 2 token, 3 ms to keep the name taken, 4 the value to keep it with,
--      5 ms to bar a late request, 6 the holder's channel, 7 its message, 8 … channels on which the key is published.
--      2, 3, 5 and 7 may be empty.
-- Replies {1} if the lock was there, else {0}; or {"error", …} for another client's key that never expires.
local k = {lock = KEYS[1], bar = KEYS[2], token = KEYS[3]}
local value, token, keep, keptValue, bar, holderChannel, message = unpack(ARGV)
local channels = {unpack(ARGV, 8)}

-- A full server refuses SET as the first write of a script, but not after a DEL.
local function release()
  if bar ~= '' then
    redis.call('DEL', k.bar)
    redis.call('SET', k.bar, '', 'PX', bar)
  end
  local stored = redis.pcall('GET', k.lock)
  local evicted = not stored and script.index and import('backups').list(k.lock)[1]
  local owner = evicted and evicted.id or stored
  if type(owner) ~= 'string' then return 0 end
  local foreign = string.sub(value, 1, 5) == 'sha1:'
  if (foreign and 'sha1:' .. redis.sha1hex(owner) or owner) ~= value then return 0 end
  if foreign and redis.call('PTTL', k.lock) == -1 then return 'data' end
  local first = k.token and token ~= '' and import('tokens').first(k)
  if first and first ~= token then return 0 end

  if message ~= '' then redis.pcall('PUBLISH', holderChannel, message) end
  redis.call('DEL', k.lock)
  if script.index then import('backups').remove(k.lock, owner) end
  if keep ~= '' then
    if script.index then import('backups').replace(k.lock, keptValue, tonumber(keep), {}) end
    redis.call('SET', k.lock, keptValue, 'PX', keep)
    script.replicated = false
  else
    for _, channel in ipairs(channels) do redis.pcall('PUBLISH', channel, k.lock) end
  end
  return evicted and message == '' and 0 or 1 -- Its own holder has lost an evicted hold.
end

local result = release()
if result == 'data' then return {'error', 'PAWLDATA'} end
return import('receipt').settle({result})
