-- Acquires a lock that is one string key, as many other clients do.
-- KEYS 1 lock, 2 the key that bars this request, 3 token (fenced only)
-- ARGV 1 value, 2 ttl, 3 span
-- Replies as acquire_mutex.lua of package redislock does for one request. The token is "0" unless it is fenced.
local k = {lock = KEYS[1], bar = KEYS[2], token = KEYS[3]}
local value, ttl, span = ARGV[1], ARGV[2], tonumber(ARGV[3])
local function reserve(n) return k.token and import('tokens').reserve(k, n) or '0' end

if redis.call('EXISTS', k.bar) == 1 then return {'barred'} end
if redis.call('SET', k.lock, value, 'NX', 'PX', ttl) then
  script.primary = true
  return reserve(span)
end
local kind = redis.call('TYPE', k.lock).ok
if kind ~= 'string' then return {'mismatch', 'type:' .. kind} end
local owner, left = redis.call('GET', k.lock), redis.call('PTTL', k.lock)
if owner ~= value then return {'held', left, 0, -1, owner} end
if left < tonumber(ttl) then
  redis.call('PEXPIRE', k.lock, ttl)
  script.primary = true
end
return {'again', k.token and import('tokens').first(k) or reserve(1)}
