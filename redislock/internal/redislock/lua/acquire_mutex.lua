-- Acquires mutexes, elections and onces, or queues for them. Each request is treated as if it had come alone.
-- KEYS request.mutex for each; ARGV the number of requests, the ID of each, and request.acquire for all
-- Replies one token for all, or for each of them:
--   the first token                              {"again", token}: this request already has the hold
--   {"held", …}: see queue.held                  {"done", ms left, result}
--   {"mismatch", family}                         {"barred"}: see queue.bar
local n = tonumber(ARGV[1])
local results = {}

-- stampAll returns a token above all that were stamped, or nil if the server's clock was set back or the clock key is
-- the application's. One token serves all requests, since their names differ.
local function stampAll()
  local left = redis.pcall('PTTL', script.clock)
  if type(left) ~= 'number' or left == -1 then return nil end
  local time = redis.call('TIME')
  local stamp = time[1] .. string.sub('00000' .. time[2], -6)
  local last = redis.pcall('SET', script.clock, stamp, 'PX', '86400001', 'GET')
  if not last then return stamp end
  if type(last) ~= 'string' then return nil end
  if #last == #stamp and last < stamp and string.find(last, '^%d+$') then return stamp end
  redis.pcall('SET', script.clock, last, 'PX', decimal(math.max(left, 1))) -- as it was
end

-- The fast path: mutexes of one token in pawl's own layout that nobody holds or waits for. It leaves errors to the
-- general path.
if script.clock and #ARGV == n + 4 and #KEYS == 5 * n then
  local ttl, who, call, left, stamp = ARGV[n + 2], ARGV[n + 4], redis.pcall, n, nil
  for i = 1, n do
    local lock, deadlines, token = unpack(KEYS, 5 * i - 4, 5 * i - 2)
    if call('EXISTS', lock, deadlines, token) == 0 then
      stamp = stamp or stampAll()
      if not stamp then break end
      if call('HSET', lock, ARGV[i + 1], stamp, 'who', who) == 2 and call('PEXPIRE', lock, ttl) == 1 then
        results[i], left = stamp, left - 1
        script.replicated, script.primary = false, true
      else
        call('DEL', lock)
      end
    end
  end
  if left == 0 then return stamp end
end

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
