-- Acquires Redisson's fair lock, or queues for it.
-- KEYS request.mutex; ARGV the ID, and request.acquire
-- Replies as acquire_mutex.lua does for one request.
local request, mutex = import('request'), import('mutex')
local k, r = request.keys(request.mutex), request.acquire(ARGV[1], 2)
local decided = script.index and mutex.afterEviction(k, r)
if decided then return decided end
if redis.call('EXISTS', k.lock, k.fairQueue, k.deadlines) == 0 then return mutex.grant(k, r) end

local fairqueue = import('fairqueue')
if import('queue').barred(k, r.id) then return {'barred'} end
local lock = mutex.read(k)
local reply, free = mutex.examine(k, r, lock)
if reply then return reply end
local m, deadline = fairqueue.head(k)
if free and (not m or m == r.id) then
  if m then fairqueue.pop(k) end
  return mutex.grant(k, r)
end

local position = redis.call('LPOS', k.fairQueue, r.id)
if r.alive then position = fairqueue.add(k, r, position) end
position = position or redis.call('LLEN', k.fairQueue)
if not free then return mutex.held(k, lock, position) end
-- A waiter whose deadline is that near has been admitted already.
local retryAt = deadline <= import('now').ms + fairqueue.grace and deadline or fairqueue.admit(k, m)
return mutex.reserved(retryAt, position)
