-- pawl's queue of waiters. A member is the ID of a request, followed by "~" if it keeps its order (fair mutexes and
-- elections), or by "*" and its weight (shared locks). A waiter that is admitted has a grace period in which to
-- acquire the lock, and then loses its position.
local now, keys = import('now'), import('keys')
local queue = {}

-- The least grace, in ms.
local minGrace = 30

-- The most grace. A living waiter always has more than this left until its deadline.
local maxGrace = 1900

-- The longest time between two attempts of a waiter: a third of the time that it counts as alive.
local maxPoll = 10000

-- By how many µs a client's clock may differ from the server's for its arrival to count, including the latency of its
-- request. This is also the most that a wrong clock can gain.
local maxSkew = 500000

-- How many waiters queue.members reads with one command.
local pageSize = 16

-- How many waiters behind the admitted one are told to check later. Where subscribers cannot be counted, several may
-- be dead.
queue.backups = script.sharded and 8 or 1

function queue.client(m) return string.match(m, '^[^:]*') end

function queue.deadline(k, m) return tonumber(redis.call('ZSCORE', k.deadlines, m) or '0') end

function queue.head(k) return redis.call('ZRANGE', k.queue, '0', '0')[1] end

-- members iterates over the waiters in their order. It reads a page at a time, so a loop that ends early costs little.
-- The loop may remove those that it has got: the unread ones remain the last of the queue.
function queue.members(k)
  local unread, page = redis.call('ZCARD', k.queue), {}
  return function()
    if #page == 0 and unread > 0 then
      page = redis.call('ZRANGE', k.queue, decimal(-unread), decimal(math.min(pageSize - unread, 0) - 1))
      unread = unread - #page
    end
    return table.remove(page, 1)
  end
end

function queue.position(k, m) return redis.call('ZRANK', k.queue, m) or redis.call('ZCARD', k.queue) end

-- grace returns the grace period of m in ms, and whether m polls instead of listening.
function queue.grace(k, m)
  local extra, polls = string.match(redis.call('HGET', k.details, 'grace ' .. m) or '0', '^(%d+)(p?)')
  return math.min((string.sub(m, -1) == '~' and 1000 or minGrace) + (extra or 0), maxGrace), polls == 'p'
end

function queue.polls(k, m) return select(2, queue.grace(k, m)) end

-- admitted reports whether the grace period of m, which has this deadline, is running.
function queue.admitted(k, m, deadline)
  return deadline <= now.ms + maxGrace and deadline <= now.ms + queue.grace(k, m)
end

-- outlive lets a key live for half a second to a second longer than the waiter r. So a busy queue rarely extends it.
local function outlive(key, r)
  if redis.call('PTTL', key) < r.alive + 500 then keys.expire(key, r.alive + 1000) end
end

-- describe stores who m is, and how long it needs to respond.
function queue.describe(k, m, r)
  redis.call('HSET', k.details, 'waiter ' .. m, r.who, 'grace ' .. m, r.grace .. (r.polls and 'p' or ''))
  script.primary = true
  outlive(k.details, r)
end

function queue.who(k, m) return redis.call('HGET', k.details, 'waiter ' .. m) end

function queue.forget(k, m) redis.call('HDEL', k.details, 'waiter ' .. m, 'grace ' .. m) end

-- arrival returns the time in µs by which r is ordered. Redis orders equal times by member, and so by ID. The client's
-- time is the same at all members of a quorum, so it counts unless the server's clock contradicts it.
local function arrival(r)
  if not r.arrival then return now.us end
  local byServer = now.us - r.waited
  return math.abs(r.arrival - byServer) <= maxSkew and r.arrival or byServer
end

-- add puts m in the queue or extends its deadline, and reports whether it is new. The keys expire with the last waiter.
function queue.add(k, m, r)
  local new = redis.call('ZADD', k.queue, 'NX', decimal(arrival(r)), m)
  redis.call('ZADD', k.deadlines, decimal(now.ms + r.alive), m)
  outlive(k.queue, r)
  outlive(k.deadlines, r)
  queue.describe(k, m, r)
  return new == 1
end

-- addIfEarlier adds m if it is new and may belong ahead of a waiter. It is called before r is decided, since a request
-- that is not in the queue counts as the last.
function queue.addIfEarlier(k, m, r)
  if not r.arrival or redis.call('ZSCORE', k.queue, m) then return end
  local latest = redis.call('ZRANGE', k.queue, '-1', '-1', 'WITHSCORES')[2]
  if latest and tonumber(latest) >= arrival(r) then queue.add(k, m, r) end
end

function queue.remove(k, m)
  if redis.call('ZREM', k.queue, m) == 0 then return end
  redis.call('ZREM', k.deadlines, m)
  queue.forget(k, m)
end

-- publish returns the number of subscribers, or nil if the user may not publish. The script goes on without it.
function queue.publish(channel, payload)
  local n = redis.pcall('PUBLISH', channel, payload)
  return type(n) == 'number' and n or nil
end

-- send publishes on the channel of the client that m belongs to. dispatcher.go lists the messages.
function queue.send(m, payload) return queue.publish('pawl:client:' .. queue.client(m), payload) end

-- notify tells m to try, now or after some ms. It returns false if m's client is known to be gone.
function queue.notify(k, m, later)
  return queue.send(m, later and m .. ' ' .. decimal(later) or m) ~= 0 or script.sharded or queue.polls(k, m)
end

-- notifyHead tells the first waiter that is not known to be gone to try.
function queue.notifyHead(k)
  for m in queue.members(k) do
    if queue.deadline(k, m) > now.ms and queue.notify(k, m) then return end
  end
end

-- notifyAll tells all waiters to try after some ms, unless each of them tries before that anyway.
function queue.notifyAll(k, later)
  if later > maxPoll then return end
  for _, m in ipairs(redis.call('ZRANGE', k.queue, '0', '-1')) do queue.notify(k, m, later) end
end

-- present returns false if m's client is known to be gone: it neither polls nor listens on its channel, or on this one.
function queue.present(k, m, channel)
  local n = not script.sharded and redis.pcall('PUBSUB', 'NUMSUB', channel or 'pawl:client:' .. queue.client(m))
  return not n or n.err or n[2] > 0 or queue.polls(k, m)
end

-- admit notifies m and starts its grace period, which it returns. If m is gone, it removes m and returns nil.
function queue.admit(k, m)
  if not queue.notify(k, m) then return queue.remove(k, m) end
  local grace = queue.grace(k, m)
  redis.call('ZADD', k.deadlines, 'LT', decimal(now.ms + grace), m) -- a second admission gives no more time
  return grace
end

-- stagger returns how many ms after the end of a grace period a waiter checks, if it has joined at this position during
-- that period. The backups check first, so it is needed only if they are dead too.
function queue.stagger(position) return math.min(math.max(position - queue.backups, 0) * minGrace, 1000) end

-- bar keeps a request of id that is still in flight from having any effect, for ms.
function queue.bar(k, id, ms)
  redis.call('ZREMRANGEBYSCORE', k.deadlines, '-inf', decimal(now.ms))
  redis.call('ZADD', k.deadlines, decimal(now.ms + ms), '!' .. id)
  keys.extend(k.deadlines, ms)
end

function queue.barred(k, id) return redis.call('ZSCORE', k.deadlines, '!' .. id) end

-- yielded returns until when (ms) Redisson's clients go first, or nil: see redisson.yield.
function queue.yielded(k)
  if not k.permits then return nil end
  local deadline = queue.deadline(k, '*')
  return deadline > now.ms and deadline or nil
end

-- list adds the living waiters to a count, and the first hundred to a list, as {member, µs of arrival, description}.
function queue.list(k, waiters, count)
  local all = redis.call('ZRANGE', k.queue, '0', '-1', 'WITHSCORES')
  for i = 1, #all, 2 do
    if queue.deadline(k, all[i]) > now.ms and queue.present(k, all[i]) then
      count = count + 1
      if count <= 100 then waiters[count] = {all[i], tonumber(all[i + 1]), queue.who(k, all[i])} end
    end
  end
  return waiters, count
end

return queue
