-- In Redisson's layout each read hold has a key with its TTL, and a release derives those of the other readers from
-- the lock's key. A hook that prefixes keys turns the one that pawl names, k.readHold, into another: "p{N}:…" instead of
-- "{pN}:…". A reader then has both, so that Redisson sees it.
local readers = {}

local function suffix(owner, i) return ':' .. owner .. ':rwlock_timeout:' .. i end

-- key returns the key of an owner's i-th read hold, as Redisson derives it.
function readers.key(k, owner, i)
  return (string.find(k.lock, '{', 1, true) and k.lock or '{' .. k.lock .. '}') .. suffix(owner, i)
end

-- keys returns the one or two keys of an owner's first read hold. k.readHold is that of id.
function readers.keys(k, id, owner)
  local derived = readers.key(k, owner, 1)
  local named = string.sub(k.readHold, 1, -#suffix(id, 1) - 1) .. suffix(owner, 1)
  return named == derived and {derived} or {derived, named}
end

-- set writes the read hold of id.
function readers.set(k, id, ttl)
  for _, key in ipairs(readers.keys(k, id, id)) do redis.call('SET', key, '1', 'PX', decimal(ttl)) end
end

return readers
