-- Redisson's clients do not know pawl's queue. They listen on a channel of the name: to sharded messages in most
-- clusters, and to plain ones elsewhere.
local now, keys, queue = import('now'), import('keys'), import('queue')
local redisson = {}

-- For how many ms pawl's clients let Redisson's go first. A goroutine that wants the lock again and again then leaves
-- them about as many acquisitions as one of their own threads does.
local pause = 5

-- tag returns what the derived keys and channels of a lock have in their names.
function redisson.tag(k) return string.find(k.lock, '{', 1, true) and k.lock or '{' .. k.lock .. '}' end

function redisson.lockChannel(k) return 'redisson_lock__channel:' .. redisson.tag(k) end

function redisson.semaphoreChannel(k) return 'redisson_sc:' .. redisson.tag(k) end

-- publish returns the number of subscribers at this server. A writer's '1' wakes all threads of a process that sleep,
-- but not one that is about to, so a '0' follows, which is kept for that one. (Permits are passed as numbers.)
function redisson.publish(channel, payload)
  if payload == '1' then
    redisson.publish(channel, 1)
    payload = '0'
  elseif type(payload) == 'number' then
    payload = decimal(payload)
  end
  local n = queue.publish(channel, payload) or 0
  local more = script.sharded and redis.pcall('SPUBLISH', channel, payload)
  return type(more) == 'number' and n + more or n
end

-- waiting reports whether a client other than pawl listens on channel. pawl's clients listen on a second one too.
local function waiting(k, channel)
  local n = redis.pcall('PUBSUB', 'NUMSUB', channel, 'pawl:watch:' .. k.lock)
  local sharded = script.sharded and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel)
  return not n.err and n[2] > n[4] or sharded and not sharded.err and sharded[2] > 0
end

-- yield lets Redisson's clients go first if any wait, and reports whether they do. The member "*" marks that.
function redisson.yield(k, channel)
  if not waiting(k, channel) then return false end
  redis.call('ZADD', k.deadlines, decimal(now.ms + pause), '*')
  keys.extend(k.deadlines, pause)
  return true
end

-- yieldBefore is yield although m waits, which is told to try afterwards.
function redisson.yieldBefore(k, channel, payload, m)
  if not redisson.yield(k, channel) then return false end
  queue.notify(k, m, pause)
  redisson.publish(channel, payload)
  return true
end

-- mark records that pawl created the semaphore with this limit. The semaphore never expires, since Redisson would not
-- extend it. The marker does, a year after its last use: the application may have deleted the semaphore.
function redisson.mark(k, limit, onlyIfMarked)
  if onlyIfMarked and redis.call('EXISTS', k.marker) == 0 then return end
  redis.call('SET', k.marker, decimal(limit), 'EX', decimal(365 * 86400))
end

return redisson
