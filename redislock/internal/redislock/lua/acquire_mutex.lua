-- Acquires mutexes, elections and onces, or queues for them. Each request is treated as if it had come alone.
-- KEYS request.mutex for each; ARGV the number of requests, the ID of each, and request.acquire for all
-- Replies for each of them:
--   the first token                              {"again", token}: this request already has the hold
--   {"held", …}: see queue.held                  {"done", ms left, result}
--   {"mismatch", family}                         {"barred"}: see queue.bar
local n = tonumber(ARGV[1])
local results = settled or {} -- of fast/acquire_mutex.lua

local now, request, tokens = import('now'), import('request'), import('tokens')
local queue, mutex = import('queue'), import('mutex')

-- blocked returns nil if me may acquire the free lock, or until when (ms) another may.
local function blocked(k, me)
  local retryAt = queue.yielded(k)
  while not retryAt do
    local m = queue.head(k)
    if not m or m == me then return nil end
    local deadline = queue.deadline(k, m)
    if deadline <= now.ms then
      queue.remove(k, m)
    elseif queue.admitted(k, m, deadline) then
      retryAt = deadline
    else
      local grace = queue.admit(k, m)
      retryAt = grace and now.ms + grace
    end
  end
  return retryAt
end

-- signalWanted tells a holder that others wait, if it has several tokens: it may keep the lock for hand-offs.
local function signalWanted(k, owner)
  local first, last = tokens.first(k)
  if first ~= last then queue.send(owner, '!' .. owner) end
end

return request.each(results, n, function(i)
  local k, r = request.keys(request.mutex, i, n), request.acquire(ARGV[i + 1], n + 2)
  if redis.call('EXISTS', k.lock, k.deadlines) == 0 then return mutex.grant(k, r) end
  local me = r.id .. r.order
  local reply, free, owner = mutex.examine(k, r)
  if reply then
    if reply[1] == 'done' then queue.remove(k, me) end
    return reply
  end
  local retryAt = free and blocked(k, me)
  if free and not retryAt then
    queue.remove(k, me)
    local first = mutex.grant(k, r)
    if r.kind == '' and r.span > 1 and redis.call('EXISTS', k.queue) == 1 then signalWanted(k, r.id) end
    return first
  end
  if r.alive and queue.add(k, me, r) and r.kind == '' and owner and redis.call('ZCARD', k.queue) == 1 then
    signalWanted(k, owner)
  end
  return mutex.held(k, r, retryAt, queue.position(k, me), owner)
end)
