-- Redisson's fair queue: a list of owners, and a sorted set that says until when each waits.

-- bury removes one that is dead, and all others of its process to whom nobody listens: a process dies once.
local function bury(dead)
  for _, m in ipairs(redis.call('LRANGE', queue, 0, -1)) do
    local n = process(m) == process(dead) and not cluster and
      redis.pcall('PUBSUB', 'NUMSUB', 'pawl:client:' .. process(m), channel .. ':' .. m)
    if m == dead or n and not n.err and n[2] + n[4] == 0 then
      redis.call('ZREM', qdue, m)
      redis.call('LREM', queue, 1, m)
    end
  end
end

-- head removes the dead from the head of the queue, and returns who is first, and until when that one waits.
local function head()
  while true do
    local m = redis.call('LINDEX', queue, 0)
    if not m then return nil end
    local till = redis.call('ZSCORE', qdue, m)
    if not till then
      -- Redisson would wait for it for ever.
      redis.call('ZADD', qdue, ms + 15000, m)
      return m, ms + 15000
    end
    if tonumber(till) > ms then return m, tonumber(till) end
    bury(m)
  end
end

-- summon tells the first in the queue that the lock is free. One of pawl's then has 2 s to come and one to whom nobody
-- listens 0.5 s; a living client of another make keeps its own time. It returns until when (ms) the next has to wait.
local function summon(m)
  local wait = 2000
  if publish('pawl:client:' .. process(m), m) == 0 or cluster then
    if tell(channel .. ':' .. m, '0') > 0 then return ms + 250 end
    if not cluster then wait = 500 end
  end
  redis.call('ZADD', qdue, 'XX', 'LT', ms + wait, m)
  -- The next one that lives looks then. One of another make cannot be told when: until the first has come or lost its
  -- place it asks again and again, as it does behind any that is slow to come.
  for _, next in ipairs(redis.call('LRANGE', queue, 1, -1)) do
    if process(next) ~= process(m) and (publish('pawl:client:' .. process(next), next .. ' ' .. wait) ~= 0 or
      tell(channel .. ':' .. next, '0') > 0 or cluster) then
      break
    end
  end
  return ms + wait
end
