-- Backs up the result of a lock, unless it has a backup.
-- KEYS 1 the lock; ARGV 1 when the result expires, 2 optionally the result, in case it has been evicted since
-- Replies 1 if the name has a result with a backup, or if its time is over. Otherwise it replies 0.
local backups, lock = import('backups'), KEYS[1]
script.mustWrite = true

local value, left = redis.pcall('HGET', lock, 'done'), redis.call('PTTL', lock)
if left == -2 then
  local record = backups.list(lock)[1]
  if record then return record.id == 'done' and 1 or 0 end
  value, left = ARGV[2], ARGV[1] - import('now').ms
end
if left <= 0 then return 1 end
if type(value) ~= 'string' then return 0 end

if not import('evicted').isSaved(lock, value) then backups.replace(lock, 'done', left, {'kind', 'once', 'done', value}) end
return 1
