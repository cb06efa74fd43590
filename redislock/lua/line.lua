-- The line is pawl's own queue of places that wait for a name: a sorted set by arrival, with a second one that says
-- until when each counts as alive. Who is asked to come ("called") is alive for a grace only; then its turn is over. A
-- place that keeps its order, of a fair mutex or an election, has "~" at its end, and more time to come.

local ms = time[1] * 1000 + math.floor(time[2] / 1000)

local function process(m) return string.match(m, '^[^:]*') end
local function grace(m) return string.sub(m, -1) == '~' and 1000 or 30 end
local function alive(m) return tonumber(redis.call('ZSCORE', due, m) or '0') end

-- extend lets a key live for ttl at least.
local function extend(key, ttl)
  if redis.call('PTTL', key) < tonumber(ttl) then redis.call('PEXPIRE', key, string.format('%.0f', ttl)) end
end

local function drop(m)
  redis.call('ZREM', line, m)
  redis.call('ZREM', due, m)
end

-- publish returns how many heard a message, or nil if the user may not publish: what was done goes on without it.
local function publish(channel, payload)
  local n = redis.pcall('PUBLISH', channel, payload)
  return type(n) == 'number' and n or nil
end

-- wake tells the process of m to look, at once or after some ms. It returns whether that process listens; in a cluster
-- it may do so at any node, and is taken to do so. Those behind it are then told to look later (see behind), since it
-- may be dead.
local function wake(m, later)
  local n = publish('pawl:client:' .. process(m), later and m .. ' ' .. later or m)
  return not n or n > 0 or cluster
end

-- listens reports whether the process of m listens, on its own channel or on that one; true if the user may not know.
local function listens(m, channel)
  local n = not cluster and redis.pcall('PUBSUB', 'NUMSUB', channel or 'pawl:client:' .. process(m))
  return not n or n.err or n[2] > 0
end

-- hint lets the first in line look at who holds the name now.
local function hint()
  local m = redis.call('ZRANGE', line, 0, 0)[1]
  if m then wake(m) end
end

local behind = cluster and 8 or 1

local function call(m)
  if not wake(m) then
    drop(m)
    return false
  end
  redis.call('ZADD', due, 'LT', ms + grace(m), m) -- a second call gives no more time
  return true
end

-- enqueue returns whether me was not in line before.
local function enqueue(me, beat)
  local new = redis.call('ZADD', line, 'NX', time[1] * 1000000 + time[2], me)
  redis.call('ZADD', due, ms + beat, me)
  extend(line, 2 * beat)
  extend(due, 2 * beat)
  return new == 1
end

-- want tells the process of a holder that others wait, if it took more than one token: then it may keep the hold for
-- others of its own.
local function want(owner)
  local last, _, first = recorded()
  if last and last ~= first then publish('pawl:client:' .. process(owner), '!' .. owner) end
end

local function ahead(me) return redis.call('ZRANK', line, me) or redis.call('ZCARD', line) end

-- refuse keeps a request of id that is still on its way from having any effect.
local function refuse(id, time)
  redis.call('ZREMRANGEBYSCORE', due, '-inf', ms)
  redis.call('ZADD', due, ms + time, '!' .. id)
  extend(due, time)
end

-- others returns until when (ms) it is the turn of clients that do not know the line, or nil: see java.lua.
local function others()
  local till = alive('*')
  return till > ms and till or nil
end
