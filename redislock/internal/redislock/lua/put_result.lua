-- Stores the result of a once, unless the stored one is greater.
-- KEYS request.mutex; ARGV 1 the result, 2 ms for which it is kept
-- Replies {"stored"}, also if the stored one is greater, {"held"} or {"mismatch", family}.
local request, keys, queue = import('request'), import('keys'), import('queue')
local k = request.keys(request.mutex)

-- greater compares bytes. Lua's own comparison follows the server's locale.
local function greater(a, b)
  for i = 1, math.min(#a, #b) do
    local x, y = string.byte(a, i), string.byte(b, i)
    if x ~= y then return x > y end
  end
  return #a > #b
end

if script.index then import('evicted').restore(k) end
if redis.call('EXISTS', k.lock) == 1 and not keys.deleteIdle(k) then
  local family = keys.family(k)
  if family ~= 'once' then return {'mismatch', family} end
  local stored = redis.call('HGET', k.lock, 'done')
  if not stored then return {'held'} end
  if greater(stored, ARGV[1]) then return {'stored'} end
end
redis.call('HSET', k.lock, 'kind', 'once', 'done', ARGV[1])
if script.index then import('evicted').saveMutex(k.lock, 'done', tonumber(ARGV[2])) end
keys.expire(k.lock, tonumber(ARGV[2]))
for _, m in ipairs(redis.call('ZRANGE', k.queue, '0', '-1')) do queue.notify(k, m) end
return {'stored'}
