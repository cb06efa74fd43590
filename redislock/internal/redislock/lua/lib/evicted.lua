-- On a server that evicts, each hold and result in pawl's own layout has a backup, whose words are the fields that it
-- has in the lock. A script first restores a lock that is missing, so the rest of it never notices an eviction.
local backups, keys = import('backups'), import('keys')
local evicted = {}

local function isShare(record) return record[1] == 'limit' end

-- unreleased returns the records of a lock. A client without backups leaves that of a hold which it releases for another
-- process, but it bars the ID.
local function unreleased(lock)
  local records = {}
  for _, record in ipairs(backups.list(lock)) do
    if record[3] == '' then record[3] = record.id end -- The fast paths use one record for all their names.
    if not import('queue').barred({deadlines = lock .. ':due'}, record.id) then records[#records + 1] = record end
  end
  return records
end

-- saveMutex backs up a mutex, an election or a once that lasts ttl ms. id is its owner, or "done" for a result.
function evicted.saveMutex(lock, id, ttl) backups.replace(lock, id, ttl, redis.call('HGETALL', lock)) end

-- saveShare backs up a hold of a shared lock that lasts ttl ms.
function evicted.saveShare(lock, id, ttl)
  local who = import('holders').sharedField(id)
  local values = redis.call('HMGET', lock, 'limit', id, 'kind', who)
  local words = {'limit', values[1], id, values[2], 'kind', values[3]}
  if values[4] then words[7], words[8] = who, values[4] end
  backups.add(lock, id, ttl, words)
end

-- adoptResult backs up a result that lacks a backup, since it was stored before the server needed any. A user who may
-- only read can still read it.
function evicted.adoptResult(lock, value, left)
  if left <= 0 or evicted.isSaved(lock, value) then return end
  pcall(backups.replace, lock, 'done', left, {'kind', 'once', 'done', value})
end

-- isSaved reports whether the backup of a lock has this result.
function evicted.isSaved(lock, value)
  local record = backups.get(lock, 'done')
  return record and evicted.resultOf(record) == value
end

function evicted.resultOf(record) return record[1] == 'done' and record[2] or record[4] end

local function restoreLock(lock, records)
  local longest, expiries = 0, lock .. ':holds'
  redis.call('DEL', lock) -- a full server lets a script go on writing once it has begun
  for _, record in ipairs(records) do
    redis.call('HSET', lock, unpack(record))
    if isShare(record) then
      redis.call('HINCRBY', lock, 'used', string.match(record[4], '^%d+'))
      redis.call('ZADD', expiries, record.deadline, record.id)
    end
    longest = math.max(longest, record.left)
  end
  if isShare(records[1]) then keys.extend(expiries, longest) end
  keys.expire(lock, longest)
end

local function restoreExpiries(k)
  redis.call('DEL', k.expiries) -- as above
  import('shares').restoreExpiries(k) -- also those of holds without a backup
  for _, record in ipairs(backups.list(k.lock)) do redis.call('ZADD', k.expiries, 'XX', record.deadline, record.id) end
end

-- restore restores what is missing of k.lock, and of k.expiries if k has that.
function evicted.restore(k)
  if redis.call('EXISTS', k.lock) == 0 then
    local records = unreleased(k.lock)
    if records[1] then restoreLock(k.lock, records) end
  elseif k.expiries and redis.call('EXISTS', k.expiries) == 0 then
    if (tonumber(redis.pcall('HGET', k.lock, 'used') or '') or 0) > 0 then restoreExpiries(k) end
  end
end

-- inspect returns the holds of a lock that is missing, as inspect.lua lists them, and the limit of a semaphore or 0. It
-- restores nothing, since the user may only be allowed to read.
function evicted.inspect(lock)
  local holds, limit = {}, 0
  for _, record in ipairs(unreleased(lock)) do
    local fields, id = {}, record.id
    for i = 1, #record, 2 do fields[record[i]] = record[i + 1] end
    if isShare(record) then
      local weight, token = string.match(fields[id], '^(%d+) (%d+)$')
      local writes = fields.kind == 'read' and weight == fields.limit
      holds[#holds + 1] = {writes and 'write' or fields.kind, id, record.left, token, writes and 1 or weight, record[8]}
      if fields.kind == 'permits' then limit = fields.limit end
    elseif id ~= 'done' then
      holds[1] = {fields.kind or 'exclusive', id, record.left, import('tokens').stamped(fields[id]) or false, 1,
        fields.who or false, fields.value}
    end
  end
  return holds, limit
end

return evicted
