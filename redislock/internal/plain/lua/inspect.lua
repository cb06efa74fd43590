-- Reads a lock that is one string key.
-- KEYS 1 lock, 2 token (fenced only)
-- Replies {value, ms left, first token or ""}, or nothing if there is none.
local k = {lock = KEYS[1], token = KEYS[2]}
local value = redis.pcall('GET', k.lock)
local evicted = not value and script.index and import('backups').list(k.lock)[1]
if type(value) ~= 'string' and not evicted then return false end
return {value or evicted.id, evicted and evicted.left or redis.call('PTTL', k.lock),
  k.token and import('tokens').first(k) or ''}
