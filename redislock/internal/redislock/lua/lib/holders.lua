-- The description of each holder, written in the same step as its hold.
--
-- In pawl's own layout it is a field of the lock, without a colon, which would make it an owner. Redisson counts the
-- fields of its locks, so there it is in k.details, which outlives each hold by half a day or more.
local holders, day = {}, 86400000

function holders.sharedField(id) return 'who ' .. string.gsub(id, ':', '.') end

-- field returns where the description is. A lock with one holder has one field, so that expired holds leave nothing.
local function field(k, id, shared)
  return k.permits and k.details or k.lock, shared and holders.sharedField(id) or 'who'
end

-- outlive lets k.details of Redisson's layout outlive a hold that lasts ttl ms. Most renewals need no write for that.
function holders.outlive(details, ttl)
  if redis.call('PTTL', details) < ttl + day / 2 then import('keys').expire(details, ttl + day) end
end

function holders.set(k, r, shared)
  local key, name = field(k, r.id, shared)
  redis.call('HSET', key, name, k.permits and r.id .. ' ' .. r.who or r.who)
  if k.permits then holders.outlive(key, r.ttl) end
end

-- get returns the description, or false: the hold has none, like those of other clients.
function holders.get(k, id, shared)
  id = string.gsub(id, ':kept$', '')
  local text = redis.call('HGET', field(k, id, shared))
  if not text or not k.permits then return text end
  return string.sub(text, 1, #id + 1) == id .. ' ' and string.sub(text, #id + 2)
end

function holders.delete(k, id, shared) redis.call('HDEL', field(k, id, shared)) end

return holders
