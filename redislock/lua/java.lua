-- Redisson's clients know nothing of pawl's line. They listen on a channel of the name, to sharded messages in most
-- clusters and to plain ones elsewhere.

-- tell publishes on such a channel. It returns how many listen at this node. The '1' of a writer wakes all threads of a
-- process that sleep, but not one that is about to; so a '0' follows, which is kept for that one. (Permits are counted
-- in numbers.)
local function tell(channel, payload)
  if payload == '1' then
    tell(channel, 1)
    payload = '0'
  end
  local n = publish(channel, payload) or 0
  local more = cluster and redis.pcall('SPUBLISH', channel, payload)
  return type(more) == 'number' and n + more or n
end

-- stranger reports whether somebody but pawl listens on channel: pawl's clients listen on a second one, too.
local function stranger(channel)
  local n = redis.pcall('PUBSUB', 'NUMSUB', channel, 'pawl:watch:' .. lock)
  local sharded = cluster and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel)
  return not n.err and n[2] > n[4] or sharded and not sharded.err and sharded[2] > 0
end

-- stand has pawl's clients stand back for some ms if there are others who wait. "*" marks that. So a goroutine that
-- wants the lock again and again leaves them about as many turns as a thread of Redisson does: 70 to 80 of a hundred.
local pause = 5

local function stand(channel)
  if not stranger(channel) then return false end
  redis.call('ZADD', due, ms + pause, '*')
  extend(due, pause)
  return true
end

-- let gives the others their turn although m waits, who is told to look after it.
local function let(channel, payload, m)
  if not stand(channel) then return false end
  wake(m, pause)
  tell(channel, payload)
  return true
end
