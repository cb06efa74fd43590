-- Releases mutexes, elections and onces, or leaves their queues, and admits the next waiter. Each request is treated
-- as if it had come alone.
-- KEYS request.mutex for each; ARGV the number of requests, the ID and token of each, and request.release for all
-- Replies for each 1 if the hold was there, else 0.
local n = tonumber(ARGV[1])
local results = settled or {} -- of fast/release_mutex.lua

local now, request, queue = import('now'), import('request'), import('queue')

-- admitQueue admits the head of pawl's queue, and tells those behind it to check when its grace has ended. It reports
-- whether anybody waits.
local function admitQueue(k)
  local redisson = k.fairQueue and import('redisson')
  while true do
    local first = redis.call('ZRANGE', k.queue, '0', decimal(queue.backups))
    local m = first[1]
    if not m then return false end
    if queue.deadline(k, m) <= now.ms then
      queue.remove(k, m)
    elseif redisson and redisson.yieldBefore(k, redisson.lockChannel(k), '0', m) then
      return true
    else
      local grace = queue.admit(k, m)
      if grace then
        for i = 2, #first do queue.notify(k, first[i], (i - 1) * grace) end
        return true
      end
    end
  end
end

local function admitFairQueue(k)
  if not k.fairQueue or redis.call('EXISTS', k.fairQueue) == 0 then return nil end
  local fairqueue = import('fairqueue')
  fairqueue.dropAbandoned(k)
  local m = fairqueue.head(k)
  if m then fairqueue.admit(k, m) end
  return m
end

-- announceFree tells watchers and the next waiter that the lock is free.
local function announceFree(k, r)
  if r.kind == 'leader' or r.kind == 'once' then queue.publish('pawl:watch:' .. k.lock, '0') end
  if r.kind == 'fair' and admitFairQueue(k) or admitQueue(k) or admitFairQueue(k) or not k.fairQueue then return end
  local redisson = import('redisson')
  redisson.publish(redisson.lockChannel(k), '0')
  redisson.yield(k, redisson.lockChannel(k))
end

-- finishOnce records the result, and sends all waiters to read it.
local function finishOnce(k, r)
  redis.call('DEL', k.lock)
  redis.call('HSET', k.lock, 'kind', 'once', 'done', r.result)
  if script.index then import('evicted').saveMutex(k.lock, 'done', r.keep) end
  import('keys').expire(k.lock, r.keep)
  for _, m in ipairs(redis.call('ZRANGE', k.queue, '0', '-1')) do
    queue.notify(k, m)
    queue.remove(k, m)
  end
  queue.publish('pawl:watch:' .. k.lock, '0')
end

-- announceKept tells the first waiter to read the TTL of a kept name. No release will notify it.
local function announceKept(k)
  queue.notifyHead(k)
  if k.fairQueue then import('fairqueue').notifyHead(k) end
end

local function isKept(k)
  for _, field in ipairs(redis.pcall('HKEYS', k.lock)) do
    if string.sub(field, -5) == ':kept' then return true end
  end
  return false
end

-- afterLeave passes on what a waiter that has left may have been told.
local function afterLeave(k, r)
  if redis.call('EXISTS', k.queue, k.fairQueue or k.queue) == 0 then return end
  if redis.call('EXISTS', k.lock) == 0 then
    announceFree(k, r)
  elseif isKept(k) then
    announceKept(k)
  end
end

-- read returns the value of the hold's field. In Redisson's layout it also reports whether the hash has other fields,
-- which are the application's.
local function read(k, r)
  if not k.fairQueue then return redis.pcall('HGET', k.lock, r.id) end
  if r.notify or not r.token then -- It may never have been a lock, and may be of any size.
    local value = redis.pcall('HGET', k.lock, r.id)
    if type(value) ~= 'string' or import('data').recognize(k.lock, r.id) then return false end
    return value, redis.call('HLEN', k.lock) > 1
  end
  local all = redis.pcall('HGETALL', k.lock)
  for i = 1, #all, 2 do
    if all[i] == r.id then return all[i + 1], #all > 2 end
  end
  return false
end

-- free ends a hold without keeping the name.
local function free(k, r, hasData)
  if hasData then
    redis.call('HDEL', k.lock, r.id)
    import('data').keep(k.lock)
  else
    redis.call('DEL', k.lock)
  end
  if script.index then import('backups').remove(k.lock, r.id) end
  if k.fairQueue then import('holders').delete(k, r.id) end
  announceFree(k, r)
end

-- keep leaves the name taken by an owner that nobody can renew or release.
local function keep(k, r)
  redis.call('HDEL', k.lock, r.id)
  redis.call('HSET', k.lock, r.id .. ':kept', '1')
  if script.index then import('mutex').save(k, r.id .. ':kept', r.keep) end
  import('keys').expire(k.lock, r.keep)
  announceKept(k)
  if not k.fairQueue then return end
  import('holders').outlive(k.details, r.keep)
  local redisson = import('redisson')
  redisson.publish(redisson.lockChannel(k), '0')
end

return import('receipt').settle(request.each(results, n, function(i)
  local k, r = request.keys(request.mutex, i, n), request.release(ARGV[2 * i], ARGV[2 * i + 1], 2 * n + 2)
  if script.index and not k.fairQueue then import('evicted').restore(k) end
  local field, hasData = read(k, r)
  local held = type(field) == 'string'
  local stampMatches = field == r.token and #field > 9 -- see tokens.stamped
  if held and r.token and not stampMatches then
    local tokens = import('tokens')
    if tokens.stamped(field) then return 0 end
    local first, last = tokens.first(k)
    if first and first ~= r.token then return 0 end
    if first ~= last then tokens.trim(k, r.last or r.token) end
  end
  if r.leave then
    queue.remove(k, r.id)
    queue.remove(k, r.id .. '~')
    if k.fairQueue then import('fairqueue').remove(k, r.id) end
  end
  if r.bar then queue.bar(k, r.id, r.bar) end
  if not held then
    if r.leave then afterLeave(k, r) end
    return script.index and k.fairQueue and import('missing').release(k.lock, r, r.id, r.id .. ':kept') or 0
  end
  if r.notify then queue.send(r.id, '-' .. r.id) end
  if not r.keep or hasData then -- The data would expire with a minimum hold.
    free(k, r, hasData)
  elseif r.kind == 'once' then
    finishOnce(k, r)
  else
    keep(k, r)
  end
  return 1
end))
