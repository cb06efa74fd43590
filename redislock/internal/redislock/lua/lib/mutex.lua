-- A mutex, an election or a once is a hash. Its owner is the field with a colon, and the value is the token or "1".
local tokens, keys, holders, queue = import('tokens'), import('keys'), import('holders'), import('queue')
local mutex = {}

-- grant writes the hold, and returns its first token.
function mutex.grant(k, r)
  local stamp = r.span == 1 and tokens.stamp(k)
  local first = stamp or tokens.reserve(k, r.span)
  redis.call('HSET', k.lock, r.id, stamp or '1')
  if r.kind ~= '' then redis.call('HSET', k.lock, 'kind', r.kind, 'value', r.value) end
  holders.set(k, r)
  keys.expire(k.lock, r.ttl)
  return first
end

-- examine returns the reply if r is decided without the queue. Otherwise it returns nil, whether the lock is free, and
-- its owner.
function mutex.examine(k, r)
  if queue.barred(k, r.id) then return {'barred'} end
  if redis.call('EXISTS', k.lock) == 0 or keys.deleteIdle(k) then return nil, true end
  local family, owner = keys.family(k), nil
  if family ~= (r.kind == '' and 'exclusive' or r.kind) then return {'mismatch', family} end
  for _, field in ipairs(redis.call('HKEYS', k.lock)) do
    if field == r.id then
      keys.extend(k.lock, r.ttl)
      return {'again', tokens.stamped(redis.call('HGET', k.lock, r.id)) or tokens.repeated(k)}
    end
    if field == 'done' then return {'done', redis.call('PTTL', k.lock), redis.call('HGET', k.lock, 'done')} end
    if string.find(field, ':', 1, true) then owner = owner or field end
  end
  return nil, false, owner
end

-- held makes the reply to a request that is refused.
function mutex.held(k, r, retryAt, position, owner)
  return queue.held(k, redis.call('PTTL', k.lock), retryAt, position, owner, owner and holders.get(k, owner),
    r.kind == 'leader' and redis.call('HGET', k.lock, 'value'))
end

return mutex
