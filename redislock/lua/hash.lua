-- A hold of a mutex, an election or a once is a hash with one field, the owner, and in it the token or "1".

local function take()
  local stamp = span == 1 and not counter and stamp()
  local first = stamp or reserve(span)
  redis.call('HSET', lock, id, stamp or '1')
  if kind ~= '' then redis.call('HSET', lock, 'kind', kind, 'value', value) end
  redis.call('PEXPIRE', lock, ttl)
  return first
end

-- busy returns why the lock cannot be had, or false and whether it is free; and who has it.
local function busy()
  if redis.call('ZSCORE', due, '!' .. id) then return {'gone'} end
  if redis.call('EXISTS', lock) == 0 or idle(lock) then return false, true end
  local have = family(lock)
  if have ~= (kind == '' and 'exclusive' or kind) then return {'mismatch', have} end
  local owners = {}
  for _, f in ipairs(redis.call('HKEYS', lock)) do
    if f == id then
      extend(lock, ttl)
      return {'again', stamped(redis.call('HGET', lock, id)) or select(3, recorded()) or reserve(1)}
    end
    if f == 'done' then return {'done', redis.call('PTTL', lock), redis.call('HGET', lock, 'done')} end
    if string.find(f, ':', 1, true) then owners[#owners + 1] = f end
  end
  return false, false, owners
end
