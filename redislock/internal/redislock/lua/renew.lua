-- Renews holds. A renewal never shortens what is left.
-- ARGV and KEYS of one hold after the other:
--   "hash", field, ttl                         lock
--   "shared", ID, ttl                          lock, expiries
-- and in Redisson's layout:
--   "redisson", field, ttl                     lock, details
--   "read", ID, ttl                            lock, readHold, tokens, details
--   "permits", ID, ttl, count, their names     lock, permits, tokens, ownPermits, details
-- Replies a string with "1" or "0" (not held) for each.
local extend, day = import('keys').extend, 86400000

-- reader returns a function that yields the next n elements of a list.
local function reader(list)
  local at = 0
  return function(n)
    at = at + n
    return unpack(list, at - n + 1, at)
  end
end
local args, keys = reader(ARGV), reader(KEYS)

local function live(set, member)
  local expiry = import('keys').expiry(set, member)
  return expiry and expiry > import('now').ms
end

-- renewed returns the TTL that a key has after its renewal.
local function renewed(key, ttl) return math.max(ttl, redis.call('PTTL', key)) end

local renew = {}

function renew.hash(field, ttl)
  local lock = keys(1)
  if script.index then import('evicted').restore({lock = lock}) end
  if redis.pcall('HEXISTS', lock, field) ~= 1 then return false end
  if script.index then import('evicted').saveMutex(lock, field, renewed(lock, ttl)) end
  extend(lock, ttl)
  return true
end

function renew.shared(id, ttl)
  local lock, expiries = keys(2)
  local k = {lock = lock, expiries = expiries}
  if script.index then import('evicted').restore(k) end
  if not live(expiries, id) or redis.pcall('HEXISTS', lock, id) ~= 1 then return false end
  redis.call('HDEL', lock, '') -- a full server lets a script go on writing once it has begun
  redis.call('ZADD', expiries, 'GT', decimal(import('now').ms + ttl), id)
  if script.index then import('shares').save(k, id) end
  extend(lock, ttl)
  extend(expiries, ttl)
  return true
end

function renew.redisson(field, ttl)
  local lock, details = keys(2)
  if redis.pcall('HEXISTS', lock, field) ~= 1 then return false end
  if script.index then
    import('missing').save(lock, field, renewed(lock, ttl), string.sub(field, -6) == ':write' and 'write' or 'exclusive')
  end
  extend(lock, ttl)
  import('holders').outlive(details, ttl)
  return true
end

function renew.read(id, ttl)
  local lock, readHold, tokens, details = keys(4)
  if redis.pcall('HEXISTS', lock, id) ~= 1 or redis.call('EXISTS', readHold) == 0 then return false end
  if script.index then import('missing').save(lock, id, renewed(readHold, ttl), 'read') end
  local holds = import('readers').keys({lock = lock, readHold = readHold}, id, id)
  for _, key in ipairs({lock, tokens, unpack(holds)}) do extend(key, ttl) end
  import('holders').outlive(details, ttl)
  return true
end

function renew.permits(id, ttl)
  local lock, permits, tokens, ownPermits, details = keys(5)
  local names = {args(tonumber((args(1))))}
  if not import('keys').free(lock) then return false end
  for _, name in ipairs(names) do
    if not live(permits, name) then return false end
  end
  redis.call('HDEL', tokens, '') -- as above
  local expiry = decimal(import('now').ms + ttl + 1)
  for i, name in ipairs(names) do
    redis.call('ZADD', permits, 'XX', 'GT', expiry, name)
    redis.call('ZADD', ownPermits, 'XX', 'GT', expiry, id .. '/' .. i)
  end
  for _, key in ipairs({lock, permits, tokens, ownPermits, details}) do
    local left = redis.call('PTTL', key)
    if left > 0 and left < ttl + day / 2 then extend(key, ttl + day) end
  end
  return true
end

script.mustWrite = true
local results = {}
while true do
  local form, id, ttl = args(3)
  if not form then return table.concat(results) end
  results[#results + 1] = renew[form](id, tonumber(ttl)) and '1' or '0'
end
