-- Releases permits of Redisson's expiring semaphore, or leaves its queue, and admits the next waiters.
-- KEYS request.semaphore; ARGV the ID, the token, and request.release
-- Replies {1} if the permits were there, else {0}.
local now, request, holders = import('now'), import('request'), import('holders')
local queue, weighted, redisson = import('queue'), import('weighted'), import('redisson')

local function release(k, r)
  local first = redis.call('HGET', k.tokens, r.id)
  if r.token and first and first ~= r.token then return 0 end
  if r.leave then queue.remove(k, weighted.member(r)) end
  if r.bar then queue.bar(k, r.id, r.bar) end

  local returned, live = 0, false
  for i = 1, r.weight do
    local expiry = import('keys').expiry(k.permits, r.names[i])
    if expiry then
      returned = returned + redis.call('ZREM', k.permits, r.names[i])
      live = live or expiry > now.ms
    end
    redis.call('ZREM', k.ownPermits, r.id .. '/' .. i)
  end
  redis.call('HDEL', k.tokens, r.id)
  holders.delete(k, r.id, true)
  if live and r.notify then queue.send(r.id, '-' .. r.id) end
  if live and r.keep then
    for i = 1, r.weight do
      redis.call('ZADD', k.permits, decimal(now.ms + r.keep), r.names[r.weight + i])
      redis.call('ZADD', k.ownPermits, decimal(now.ms + r.keep), r.id .. ':kept/' .. i)
    end
    import('keys').extend(k.ownPermits, r.keep + 86400000)
    returned = 0
    queue.notifyAll(k, r.keep) -- an expiry notifies nobody
  end

  local free = import('keys').free(k.lock)
  if free and returned > 0 then
    local channel = redisson.semaphoreChannel(k)
    free = redis.call('INCRBY', k.lock, decimal(returned))
    -- Redisson reads "+2" as 2. pawl's waiters ignore it, since those whose turn it is are admitted below.
    redisson.publish(channel, redis.call('EXISTS', k.queue) == 1 and string.format('%+.0f', free) or free)
    if free <= returned then redisson.yield(k, channel) end -- all were taken
  end
  if free then weighted.admit(k, free) end
  return live and free and 1 or 0
end

return import('receipt').settle({release(request.keys(request.semaphore), request.release(ARGV[1], ARGV[2], 3))})
