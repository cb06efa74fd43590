-- Acquires a lock that is one string key, as many other clients do.
-- KEYS 1 lock, 2 the key that bars this request, 3 token (fenced only)
-- ARGV 1 value, 2 ttl, 3 span
-- Replies as acquire_mutex.lua of package redislock does for one request. The token is "0" unless it is fenced.
local k = {lock = KEYS[1], bar = KEYS[2], token = KEYS[3]}
local value, ttl, span = ARGV[1], ARGV[2], tonumber(ARGV[3])

local backups = script.index and import('backups')

local function held(left, owner)
  script.refused = true
  return {'held', left, 0, -1, owner}
end

-- On Kvrocks, SET with NX overwrites a key of another type, and a key can expire between two commands.
if redis.call('EXISTS', k.bar, k.lock) > 0 then
  if redis.call('EXISTS', k.bar) == 1 then return {'barred'} end
  local kind = redis.call('TYPE', k.lock).ok
  if kind ~= 'string' and kind ~= 'none' then return {'mismatch', 'type:' .. kind} end
  local owner, left = redis.call('GET', k.lock), redis.call('PTTL', k.lock)
  if owner == value then
    local extended = left < tonumber(ttl) and redis.call('PEXPIRE', k.lock, ttl) == 1
    if extended then script.primary, script.replicated = true, false end
    if extended or left >= tonumber(ttl) then
      if backups then backups.replace(k.lock, value, math.max(left, tonumber(ttl)), {}) end
      return {'again', k.token and import('tokens').repeated(k) or '0'}
    end
  elseif left ~= -2 then
    return held(left, owner)
  end
end

-- A hold that the server has evicted is not restored, since another client may have had the lock meanwhile. Its holder is
-- told, and pawl's clients wait until its deadline. A client without backups leaves that of a hold which it releases for
-- another process, but it bars the value.
local evicted = backups and backups.list(k.lock)[1]
if evicted and evicted.id ~= value and redis.call('EXISTS', string.sub(k.bar, 1, -#value - 1) .. evicted.id) == 0 then
  return held(evicted.left, evicted.id)
end

if not redis.call('SET', k.lock, value, 'NX', 'PX', ttl) then return held(0) end
script.primary, script.replicated = true, false
if backups then backups.replace(k.lock, value, tonumber(ttl), {}) end
return k.token and import('tokens').reserve(k, span) or '0'
