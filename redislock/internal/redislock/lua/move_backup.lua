-- Copies the backup of a result from another index to the one that is in use, unless the lock has changed since.
-- KEYS 1 the lock, 2 the other index; ARGV 1 "copy", "move" to remove it there too, with any records that have expired, or
-- "measure" to write nothing
-- Replies the length of the record that is to be copied, or 0 if none is.
local backups, lock, index = import('backups'), KEYS[1], script.index

script.index = KEYS[2]
local record = backups.get(lock, 'done')
script.index = index

local unchanged = record and
  (redis.call('EXISTS', lock) == 0 or redis.pcall('HGET', lock, 'done') == import('evicted').resultOf(record))
local copies = unchanged and not backups.list(lock)[1]
if copies and ARGV[1] ~= 'measure' then backups.replace(lock, 'done', record.left, record) end

if ARGV[1] == 'move' then
  script.index = KEYS[2]
  backups.remove(lock, 'done')
  backups.list(lock)
end
return copies and #table.concat(record) or 0
