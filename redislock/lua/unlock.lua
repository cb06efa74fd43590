-- Ends holds of mutexes, elections and onces, or gives up places for them, and lets the next one in. Each request is
-- treated as if it had come alone.
-- KEYS as in lock.lua
-- ARGV the number of requests; for each its id, and its token or ""; for all, unless it is a plain release of a mutex:
--      1 the last token used or "", 2 ms to keep or "", 3 "1" to leave a place, 4 ms to refuse requests of id that are
--      still on their way or "", 5 "1" if the holder is to be told, 6 kind, 7 result
-- Replies for each 1 if the hold was there, else 0, or an error; or one 1 for all.
local n, ask = tonumber(ARGV[1]), redis.pcall
local last, keep, leaves, late, robbed, kind, result = unpack(ARGV, 2 * n + 2)
local each, out, left = #KEYS / n, {}, n
--@ tag

-- The usual case: a hold of a mutex for which nobody waits, nor listens as Redisson's clients do.
local usual = not last and (each == 4 or each == 7 and not cluster)
for i = 1, n do
  local k = (i - 1) * each
  local lock, due, queue = KEYS[k + 1], KEYS[k + 2], each > 4 and KEYS[k + 6]
  if usual and ask('HGET', lock, ARGV[2 * i]) == ARGV[2 * i + 1] and ask('EXISTS', due) == 0 and (not queue or
    ask('EXISTS', queue) == 0 and ask('PUBSUB', 'NUMSUB', 'redisson_lock__channel:' .. tag(lock))[2] == 0) then
    if ask('DEL', lock) == 1 then out[i], left = 1, left - 1 end
  end
end
if left == 0 then return 1 end

local time = redis.call('TIME')
local lock, due, token, line, set, queue, qdue, counter, channel, id, held
keep, late = keep or '', late or ''
--@ attempt
--@ token
--@ line
--@ java
--@ queue

-- pass lets the next of the line come, and tells the one behind it to look when that did not. It returns whether there
-- is one.
local function pass()
  while true do
    local next = redis.call('ZRANGE', line, 0, behind)
    local m = next[1]
    if not m then return false end
    if alive(m) <= ms then
      drop(m)
    elseif channel and let(channel, '0', m) then
      return true
    elseif call(m) then
      for i = 2, #next do wake(next[i], (i - 1) * grace(m)) end
      return true
    end
  end
end

local function passqueue()
  local m = queue and head()
  if m then summon(m) end
  return m
end

local function free()
  if kind == 'leader' or kind == 'once' then publish('pawl:watch:' .. lock, '0') end
  if kind == 'fair' and passqueue() or pass() or passqueue() then return end
  if channel then
    tell(channel, '0')
    stand(channel)
  end
end

local function whole()
  local field = redis.pcall('HGET', lock, id)
  local mine = type(field) == 'string'
  if mine and held ~= '' then
    local first = stamped(field) or select(3, recorded())
    if first and first ~= held then return 0 end
    if not stamped(field) then used(last or held) end
  end
  if leaves == '1' then
    drop(id)
    drop(id .. '~')
    if queue and redis.call('ZREM', qdue, id) == 1 then redis.call('LREM', queue, 0, id) end
  end
  if late ~= '' then refuse(id, late) end
  if not mine then
    if leaves == '1' and redis.call('EXISTS', lock) == 0 and redis.call('EXISTS', line, queue or line) > 0 then
      free()
    end
    return 0
  end
  if robbed == '1' then publish('pawl:client:' .. process(id), '-' .. id) end
  if keep == '' then
    redis.call('DEL', lock)
    free()
    return 1
  end

  -- The name stays taken, but not by anybody who could renew or release it.
  if kind == 'once' then
    redis.call('DEL', lock)
    redis.call('HSET', lock, 'kind', 'once', 'done', result)
    for _, m in ipairs(redis.call('ZRANGE', line, 0, -1)) do
      wake(m)
      drop(m)
    end
    publish('pawl:watch:' .. lock, '0')
  else
    redis.call('HDEL', lock, id)
    redis.call('HSET', lock, id .. ':kept', 1)
    hint()
    local h = queue and head()
    if h and (publish('pawl:client:' .. process(h), h) == 0 or cluster) then tell(channel .. ':' .. h, '0') end
  end
  redis.call('PEXPIRE', lock, keep)
  if channel then tell(channel, '0') end
  return 1
end

for i = 1, n do
  lock, due, token, line, set, queue, qdue, counter = unpack(KEYS, (i - 1) * each + 1, i * each)
  id, held, channel = ARGV[2 * i], ARGV[2 * i + 1], queue and 'redisson_lock__channel:' .. tag(lock)
  out[i] = out[i] or attempt(whole)
end
return out
