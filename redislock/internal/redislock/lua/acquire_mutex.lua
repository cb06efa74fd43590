-- Acquires mutexes, elections and onces, or queues for them. Each request is treated as if it had come alone.
-- KEYS request.mutex for each; ARGV the number of requests, the ID of each, and request.acquire for all
-- Replies for each of them:
--   the first token                              {"again", token}: this request already has the hold
--   {"held", …}: see refusal.held                {"done", ms left, result}
--   {"mismatch", family}                         {"barred"}: see queue.bar
--   {"unprotected"}: the server may have evicted the result of this once
local n = tonumber(ARGV[1])
local results = settled or {} -- of fast/acquire_mutex.lua

-- The other modules are imported where they are used, since most requests need few of them.
local request, mutex = import('request'), import('mutex')

-- blocked returns nil if me may acquire the free lock. Otherwise it returns until when (ms) another may, and whether
-- that one had been admitted before this request.
local function blocked(k, me)
  local now, queue = import('now'), import('queue')
  local retryAt = queue.yielded(k)
  while not retryAt do
    local m = queue.head(k)
    if not m or m == me then return nil end
    local deadline = queue.deadline(k, m)
    if deadline <= now.ms then
      queue.remove(k, m)
    elseif queue.admitted(k, m, deadline) then
      return deadline, true
    else
      local grace = queue.admit(k, m)
      retryAt = grace and now.ms + grace
    end
  end
  return retryAt, false
end

-- enqueue queues r as me if it waits. It returns its position, and whether it is new in the queue.
local function enqueue(k, r, me)
  local queue = import('queue')
  local new = r.alive and queue.add(k, me, r)
  return queue.position(k, me), new
end

-- signalWanted tells a holder that others wait. One that has several tokens may keep the lock for hand-offs.
local function signalWanted(owner) import('queue').send(owner, '!' .. owner) end

local function whenFree(k, r, me)
  local queue = import('queue')
  queue.addIfEarlier(k, me, r)
  local retryAt, handingOver = blocked(k, me)
  if retryAt then
    local position, new = enqueue(k, r, me)
    if new and handingOver then retryAt = retryAt + queue.stagger(position) end
    return mutex.reserved(retryAt, position)
  end
  queue.remove(k, me)
  local first = mutex.grant(k, r)
  if r.kind == '' and r.span > 1 and redis.call('EXISTS', k.queue) == 1 then signalWanted(r.id) end
  return first
end

local function whenHeld(k, r, me, lock)
  local position, new = enqueue(k, r, me)
  if new and position == 0 and r.kind == '' then
    local first, last = import('tokens').first(k)
    if first ~= last then signalWanted(lock.owner) end
  end
  return mutex.held(k, lock, position)
end

return request.each(results, n, function(i)
  local k, r = request.keys(request.mutex, i, n), request.acquire(ARGV[i + 1], n + 2)
  local decided = script.index and mutex.afterEviction(k, r)
  if decided then return decided end

  local existing = redis.call('EXISTS', k.lock, k.deadlines)
  if existing == 0 then return mutex.grant(k, r) end
  local me, lock = r.id .. r.order, mutex.read(k)
  local hasDeadlines = existing == 2 or not lock -- without that key, nobody waits or is barred
  if hasDeadlines and import('queue').barred(k, r.id) then return {'barred'} end
  local reply, free = mutex.examine(k, r, lock)
  if reply then
    if hasDeadlines and reply[1] == 'done' then import('queue').remove(k, me) end
    return reply
  end
  if free then return whenFree(k, r, me) end
  if hasDeadlines or r.alive then return whenHeld(k, r, me, lock) end
  return mutex.held(k, lock, 0)
end)
