-- The queue of Redisson's fair lock: a list of owners, and a sorted set with the deadline of each.
local now, queue, redisson = import('now'), import('queue'), import('redisson')
local fairqueue = {grace = 2000}

function fairqueue.channel(k, m) return redisson.lockChannel(k) .. ':' .. m end

function fairqueue.remove(k, m)
  redis.call('ZREM', k.fairDeadlines, m)
  redis.call('LREM', k.fairQueue, '1', m)
  queue.forget(k, m)
end

function fairqueue.pop(k)
  local m = redis.call('LPOP', k.fairQueue)
  redis.call('ZREM', k.fairDeadlines, m)
  queue.forget(k, m)
end

-- removeDead removes a waiter whose deadline has passed, and all others of its process that are known to be gone.
local function removeDead(k, dead)
  for _, m in ipairs(redis.call('LRANGE', k.fairQueue, '0', '-1')) do
    if m == dead or queue.client(m) == queue.client(dead) and not queue.present(k, m) and
      not queue.present(k, m, fairqueue.channel(k, m)) then
      fairqueue.remove(k, m)
    end
  end
end

-- head returns the first living waiter and its deadline.
function fairqueue.head(k)
  while true do
    local m = redis.call('LINDEX', k.fairQueue, '0')
    if not m then return nil end
    local deadline = tonumber(redis.call('ZSCORE', k.fairDeadlines, m) or '')
    if not deadline then -- Redisson would wait for it forever
      deadline = now.ms + 15000
      redis.call('ZADD', k.fairDeadlines, decimal(deadline), m)
    end
    if deadline > now.ms then return m, deadline end
    removeDead(k, m)
  end
end

-- dropAbandoned deletes the queue if all its waiters are pawl's and known to be gone. One of Redisson's that does not
-- listen may be about to.
function fairqueue.dropAbandoned(k)
  local function gone(m)
    return m and queue.who(k, m) and not queue.present(k, m) and not queue.present(k, m, fairqueue.channel(k, m))
  end
  if not gone(redis.call('LINDEX', k.fairQueue, '0')) then return end
  local all = redis.call('LRANGE', k.fairQueue, '0', '-1')
  for _, m in ipairs(all) do
    if not gone(m) then return end
  end
  for _, m in ipairs(all) do queue.forget(k, m) end
  redis.call('DEL', k.fairQueue, k.fairDeadlines)
end

-- add puts r in the queue or extends its deadline, and returns its position.
function fairqueue.add(k, r, position)
  -- When Redisson acquires the lock, it subtracts its own waiting time from all behind it. They need that time on top.
  local ahead = position ~= 0 and redis.call('LINDEX', k.fairQueue, decimal((position or 0) - 1))
  local deadline = now.ms + r.alive
  local before = ahead and tonumber(redis.call('ZSCORE', k.fairDeadlines, ahead) or '0') or 0
  if before > deadline then deadline = before + r.alive end
  redis.call('ZADD', k.fairDeadlines, decimal(deadline), r.id)
  position = position or redis.call('RPUSH', k.fairQueue, r.id) - 1
  -- Redisson's waiters that come later do not extend these keys, and their default deadline is five minutes away.
  local latest = tonumber(redis.call('ZRANGE', k.fairDeadlines, '-1', '-1', 'WITHSCORES')[2])
  local ttl = decimal(math.ceil(latest - now.ms) + 600000)
  redis.call('PEXPIRE', k.fairQueue, ttl)
  redis.call('PEXPIRE', k.fairDeadlines, ttl)
  queue.describe(k, r.id, r)
  return position
end

-- notifyHead tells the first waiter that is not known to be gone to try.
function fairqueue.notifyHead(k)
  if not fairqueue.head(k) then return end
  for _, m in ipairs(redis.call('LRANGE', k.fairQueue, '0', '-1')) do
    if queue.send(m, m) ~= 0 and not script.sharded then return end
    if redisson.publish(fairqueue.channel(k, m), '0') > 0 or script.sharded then return end
  end
end

-- admit tells the first waiter m that the lock is free. One of pawl's then has fairqueue.grace, and one that seems to
-- be gone half a second. A living client of Redisson keeps its deadline. It returns when (ms) the next should check.
function fairqueue.admit(k, m)
  local grace = fairqueue.grace
  if (queue.send(m, m) == 0 or script.sharded) and not queue.polls(k, m) then
    if redisson.publish(fairqueue.channel(k, m), '0') > 0 then return now.ms + 250 end
    if not script.sharded then grace = 500 end
  end
  redis.call('ZADD', k.fairDeadlines, 'XX', 'LT', decimal(now.ms + grace), m)
  -- The next living waiter checks then. Redisson cannot be told when: it retries until the first has come or expired.
  for _, next in ipairs(redis.call('LRANGE', k.fairQueue, '1', '-1')) do
    if queue.client(next) ~= queue.client(m) and (queue.send(next, next .. ' ' .. decimal(grace)) ~= 0 or
      redisson.publish(fairqueue.channel(k, next), '0') > 0 or script.sharded) then
      break
    end
  end
  return now.ms + grace
end

return fairqueue
