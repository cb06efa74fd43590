-- Backups of holds and results, for a server that evicts keys with a TTL. They have none. Use this module only if
-- script.index is set.
--
-- The backup of a lock is the hash "<index>:<lock>". It has a record for each hold: "<deadline in ms> " and then each
-- of the layout's words as "<length>:<word>". The index is a sorted set of locks by their last deadline, from which
-- sweep.lua removes those that have expired. The fast paths write the same.
local now = import('now')
local backups = {}

local function keyOf(lock) return script.index .. ':' .. lock end

local function encode(deadline, words)
  local parts = {deadline, ' '}
  for _, word in ipairs(words) do parts[#parts + 1] = decimal(#word) .. ':' .. word end
  return table.concat(parts)
end

-- decode returns the words of a record with its id, its deadline and the ms that it has left, or nil if it has expired.
local function decode(id, text)
  local deadline, at = string.match(text, '^(%d+) ()')
  if not deadline then error('pawl: the backup of this name has an unknown format') end
  local record = {id = id, deadline = deadline, left = deadline - now.ms + 1}
  while at <= #text do
    local length, first = string.match(text, '^(%d+):()', at)
    at = first + length
    record[#record + 1] = string.sub(text, first, at - 1)
  end
  return record.left > 0 and record or nil
end

-- The deletion that precedes each write lets a script go on writing on a full server.

-- replace stores the only record of a lock, for ttl ms.
function backups.replace(lock, id, ttl, words)
  local key, deadline = keyOf(lock), decimal(now.ms + ttl)
  redis.call('DEL', key)
  redis.call('ZADD', script.index, deadline, lock)
  redis.call('HSET', key, id, encode(deadline, words))
end

-- add stores one of several records of a lock, for ttl ms.
function backups.add(lock, id, ttl, words)
  local key, deadline = keyOf(lock), decimal(now.ms + ttl)
  redis.call('HDEL', key, '')
  redis.call('ZADD', script.index, 'GT', deadline, lock)
  redis.call('HSET', key, id, encode(deadline, words))
end

function backups.remove(lock, id)
  local key = keyOf(lock)
  if redis.call('HDEL', key, id) == 1 and redis.call('EXISTS', key) == 0 then redis.call('ZREM', script.index, lock) end
end

-- get returns one record, or nil.
function backups.get(lock, id)
  local text = redis.call('HGET', keyOf(lock), id)
  return text and decode(id, text) or nil
end

-- list returns the records of a lock. It removes those that have expired, if the server and the user's privileges let it.
function backups.list(lock)
  local records, all = {}, redis.call('HGETALL', keyOf(lock))
  for i = 1, #all, 2 do
    local record = decode(all[i], all[i + 1])
    if record then records[#records + 1] = record else pcall(backups.remove, lock, all[i]) end
  end
  return records
end

return backups
