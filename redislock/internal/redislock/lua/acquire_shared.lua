-- Acquires a read lock, a write lock or permits in pawl's own layout, or queues for them. The cost does not depend on
-- the number of permits.
-- KEYS request.shared; ARGV the ID, and request.acquire with the kind "read" or "permits"
-- Replies {"new", token, limit}, or as acquire_mutex.lua does for one request.
local now, request, tokens, keys = import('now'), import('request'), import('tokens'), import('keys')
local queue, weighted, shares, holders = import('queue'), import('weighted'), import('shares'), import('holders')
local k, r = request.keys(request.shared), request.acquire(ARGV[1], 2)
local me = weighted.member(r)

if script.index then import('evicted').restore(k) end
if queue.barred(k, r.id) then return {'barred'} end
local kind = redis.pcall('HGET', k.lock, 'kind')
if kind ~= r.kind and redis.call('EXISTS', k.lock) == 1 and not keys.deleteIdle(k) then
  return {'mismatch', keys.family(k)}
end
local used, limit = shares.expire(k)
if kind ~= r.kind or used == 0 and redis.call('EXISTS', k.queue) == 0 then
  used, limit = 0, r.limit
  redis.call('HSET', k.lock, 'kind', r.kind, 'limit', decimal(limit), 'used', '0')
end
if not used or not limit then return {'mismatch', 'type:hash'} end
if r.weight > limit then return {'mismatch', 'permits', limit} end

local mine = redis.call('HGET', k.lock, r.id)
if mine then
  shares.extend(k, r.ttl)
  redis.call('ZADD', k.expiries, 'GT', decimal(now.ms + r.ttl), r.id)
  if script.index then shares.save(k, r.id) end
  return {'again', string.match(mine, '%d+$'), limit}
end

local retryAt = weighted.blocked(k, r, limit - used)
if not retryAt then
  local first = r.span == 1 and tokens.stamp(k) or tokens.reserve(k, r.span)
  holders.set(k, r, true)
  shares.add(k, r.id, r.weight, first, r.ttl)
  queue.remove(k, me)
  return {'new', first, limit}
end

if r.alive then
  queue.add(k, me, r)
  shares.extend(k, r.alive) -- a waiter keeps the limit in force
elseif kind ~= r.kind then
  redis.call('DEL', k.lock) -- this request created it, and it has no TTL
end
local owner, expiry = unpack(redis.call('ZRANGE', k.expiries, '0', '0', 'WITHSCORES'))
local who = owner and holders.get(k, owner, true)
local share = owner and r.kind == 'read' and redis.call('HGET', k.lock, owner)
if share and tonumber(string.match(share, '^%d+')) == weighted.all then owner = owner .. ':write' end
local remaining = expiry and r.weight > limit - used and math.max(1, tonumber(expiry) - now.ms) or 0
return import('refusal').held(remaining, retryAt, queue.position(k, me), owner, who)
