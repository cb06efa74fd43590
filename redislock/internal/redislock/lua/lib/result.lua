-- The result of a once is the field "done" of its lock.
local result = {}

-- read returns the result, the ms that it has left, and when it expires in ms since 1970, as text. It returns nothing if
-- there is none.
function result.read(lock)
  local keyType = redis.call('TYPE', lock).ok
  local backup = keyType == 'none' and script.index and import('backups').get(lock, 'done')
  if backup then return import('evicted').resultOf(backup), backup.left, backup.deadline end
  if keyType ~= 'hash' or redis.call('HGET', lock, 'kind') ~= 'once' then return end
  local value = redis.call('HGET', lock, 'done')
  if not value then return end
  local now = import('now').ms
  local left = redis.call('PTTL', lock)
  if left == -2 then return end
  if script.index then import('evicted').adoptResult(lock, value, left) end
  return value, left, decimal(left < 0 and 0 or now + left)
end

return result
