-- Acquires Redisson's read or write lock, or queues for it. A waiting writer stops readers that come later.
-- KEYS request.rw; ARGV the ID, and request.acquire with the kind "read" or "write"
-- Replies as acquire_mutex.lua does for one request.
local request, tokens, keys, holders = import('request'), import('tokens'), import('keys'), import('holders')
local k, r = request.keys(request.rw), request.acquire(ARGV[1], 2)
local writes = r.kind == 'write'
local field = writes and r.id .. ':write' or r.id

-- grant writes the hold, and returns its first token. mode is that of the lock so far.
local function grant(mode)
  local first = tokens.reserve(k, r.span)
  if not mode then -- what expired readers left
    for _, id in ipairs(redis.call('HKEYS', k.tokens)) do holders.delete(k, id, true) end
    redis.call('DEL', k.tokens)
  end
  redis.call('HSET', k.lock, 'mode', r.kind, field, '1')
  if script.index then import('missing').save(k.lock, field, r.ttl, r.kind) end
  keys.extend(k.lock, r.ttl)
  if not writes then
    import('readers').set(k, r.id, r.ttl)
    redis.call('HSET', k.tokens, r.id, first)
    keys.extend(k.tokens, r.ttl)
  end
  holders.set(k, r, not writes)
  return first
end

local refused = script.index and import('missing').refusal(k, field, r.kind)
if refused then return refused end
if redis.call('EXISTS', k.lock, k.deadlines) == 0 then return grant() end

local queue, weighted = import('queue'), import('weighted')
if queue.barred(k, r.id) then return {'barred'} end
local found = redis.pcall('HMGET', k.lock, 'mode', field)
if found.err and keys.deleteIdle(k) then found = {} end
local mode, mine = found[1], found[2]
if found.err or not mode and redis.call('EXISTS', k.lock) == 1 or mode and not keys.isReadWriteLock(k) then
  return {'mismatch', keys.family(k)}
end
if mode and mine then
  if script.index then import('missing').save(k.lock, field, r.ttl, r.kind) end
  keys.extend(k.lock, r.ttl)
  if writes then return {'again', tokens.repeated(k)} end
  import('readers').set(k, r.id, r.ttl)
  return {'again', redis.call('HGET', k.tokens, r.id) or tokens.reserve(k, 1)}
end

local me, fits = weighted.member(r), not mode or mode == 'read' and not writes
local retryAt = fits and (queue.yielded(k) or weighted.blocked(k, r, mode and weighted.all - 1 or weighted.all))
if fits and not retryAt then
  queue.remove(k, me)
  return grant(mode)
end
if r.alive then queue.add(k, me, r) end
local owner, who
for _, f in ipairs(mode and redis.call('HLEN', k.lock) <= 33 and redis.call('HKEYS', k.lock) or {}) do
  if f ~= 'mode' then
    local writer = string.match(f, '^(.*):write$')
    owner, who = f, holders.get(k, writer or f, not writer)
    break
  end
end
return import('refusal').held(redis.call('PTTL', k.lock), retryAt, queue.position(k, me), owner, who)
