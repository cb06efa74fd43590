-- Changes the limit of a semaphore in pawl's own layout, and admits those who fit now.
-- KEYS request.shared; ARGV 1 limit
-- Replies 1, 0 if nobody uses the name, or {"mismatch", family}.
local request, shares = import('request'), import('shares')
local k, limit = request.keys(request.shared), ARGV[1]
script.mustWrite = true
if script.index then import('evicted').restore(k) end
if redis.call('EXISTS', k.lock) == 0 then return 0 end
if redis.pcall('HGET', k.lock, 'kind') ~= 'permits' then return {'mismatch', import('keys').family(k)} end
if shares.expire(k) == 0 and redis.call('EXISTS', k.queue) == 0 then return 0 end
redis.call('HSET', k.lock, 'limit', limit)
for _, record in ipairs(script.index and import('backups').list(k.lock) or {}) do
  if redis.call('HEXISTS', k.lock, record.id) == 1 then import('evicted').saveShare(k.lock, record.id, record.left - 1) end
end
shares.admit(k)
return 1
