-- On a server that evicts, each of pawl's holds in Redisson's layout has a backup. Its ID is the hold's field, and its one
-- word is the kind. A hold that is missing from its lock is not restored: a client of Redisson may have had the lock
-- meanwhile, or may have force-released it. So its holder is told, and pawl's clients wait until its deadline.
local backups = import('backups')
local missing = {}

-- After how many ms a waiter tries again, since it is in no queue.
local poll = 250

-- save backs up a hold that lasts ttl ms. kind is "exclusive", "read" or "write".
function missing.save(lock, field, ttl, kind)
  local save = kind == 'read' and backups.add or backups.replace
  save(lock, field, ttl, {kind})
end

-- list returns the records of the holds that the lock lacks, each with its owner. A client without backups leaves that of
-- a hold which it releases for another process, but it bars the ID.
function missing.list(k)
  local records = {}
  for _, record in ipairs(backups.list(k.lock)) do
    record.owner = string.gsub(record.id, ':write$', '')
    local gone = redis.pcall('HEXISTS', k.lock, record.id) ~= 1
    if gone and not import('queue').barred(k, record.owner) then records[#records + 1] = record end
  end
  return records
end

-- refusal returns the reply to a request of a kind, if a missing hold other than field conflicts with it.
function missing.refusal(k, field, kind)
  for _, record in ipairs(missing.list(k)) do
    local reads = record[1] == 'read'
    if record.id ~= field and not (reads and kind == 'read') then
      local who = import('holders').get(k, record.owner, reads)
      return import('refusal').held(record.left, import('now').ms + math.min(record.left, poll), 0, record.id, who)
    end
  end
end

-- release ends the hold in field, which the lock lacks. Its minimum hold, if it has one, is keptField. The result is that
-- of the release: its own holder has lost the hold, whereas a force-release has ended it.
function missing.release(lock, r, field, keptField)
  local record = backups.get(lock, field)
  if not record then return 0 end
  backups.remove(lock, field)
  if r.keep then missing.save(lock, keptField, r.keep, record[1]) end
  if r.notify then import('queue').send(r.id, '-' .. r.id) end
  return r.notify and 1 or 0
end

return missing
