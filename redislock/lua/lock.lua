-- Takes mutexes, elections and onces, or gets in line for them. Each request is treated as if it had come alone.
-- KEYS for each 1 lock, 2 due, 3 token, 4 line; in Redisson's layout 5 set of permits, 6 queue, 7 its deadlines,
--      8 counter (fenced only)
-- ARGV n, the id of each of n requests, and for all: ttl, wait; span, kind and value unless it is a mutex of one token.
--      wait is "" not to wait, else for how long the place counts as alive, with "~" if it keeps its order.
-- Replies for each the first token, or {"again", token}, {"held", pttl, again, ahead, owners, value},
-- {"done", pttl, result}, {"mismatch", family}, {"gone"}, or an error; or one token for all.
-- server.Load defines cluster and clock, and puts the file x.lua in the place of a line "--@ x".
local time, n, ask = redis.call('TIME'), tonumber(ARGV[1]), redis.pcall
local ttl, wait, span, kind, value = unpack(ARGV, n + 2)
local each, out, left, fresh = #KEYS / n, {}, n, nil

-- The usual case: a mutex that nobody has and nobody waits for.
for i = 1, n do
  local k = (i - 1) * each
  local lock = KEYS[k + 1]
  if clock and not span and each < 8 and ask('EXISTS', lock, KEYS[k + 2], KEYS[k + 3]) == 0 then
    if not fresh then -- a token above all that were ever stamped; it serves for all, since the names differ
      fresh = time[1] .. string.sub('00000' .. time[2], -6)
      local last = ask('SET', clock, fresh, 'PX', '86400001', 'GET')
      if last and not (type(last) == 'string' and #last == #fresh and last < fresh) then -- the clock was set back
        ask('SET', clock, last, 'PX', '86400001')
        break
      end
    end
    local answer = ask('HSET', lock, ARGV[i + 1], fresh)
    if answer == 1 then answer = ask('PEXPIRE', lock, ttl) end
    if answer == 1 then left = left - 1 else ask('DEL', lock) end
    out[i] = answer == 1 and fresh or nil -- the general case meets the error again, and reports it
  end
end
if left == 0 then return fresh end

local lock, due, token, line, set, queue, qdue, counter, id, me
local beat, order = string.match(wait, '^(%d*)(~?)$')
beat, span, kind = tonumber(beat), tonumber(span or 1), kind or ''
--@ attempt
--@ token
--@ line
--@ family
--@ hash

-- first returns nil if me may take the free lock, or until when (ms) another may.
local function first()
  local till = others()
  if till then return till end
  while true do
    local m = redis.call('ZRANGE', line, 0, 0)[1]
    if not m or m == me then return nil end
    till = alive(m)
    if till <= ms then
      drop(m)
    elseif till <= ms + grace(m) then
      return till
    elseif call(m) then
      return ms + grace(m)
    end
  end
end

local function whole()
  if redis.call('EXISTS', lock, due) == 0 then return take() end
  local why, free, owners = busy()
  if why then
    if why[1] == 'done' then drop(me) end
    return why
  end
  local till = free and first()
  if free and not till then
    drop(me)
    local first = take()
    if kind == '' and span > 1 and redis.call('EXISTS', line) == 1 then want(id) end
    return first
  end
  if beat and enqueue(me, beat) and kind == '' and owners and owners[1] and redis.call('ZCARD', line) == 1 then
    want(owners[1])
  end
  return {'held', redis.call('PTTL', lock), till and till - ms + 1 or 0, ahead(me), owners or {},
    kind == 'leader' and redis.call('HGET', lock, 'value') or ''}
end

for i = 1, n do
  lock, due, token, line, set, queue, qdue, counter = unpack(KEYS, (i - 1) * each + 1, i * each)
  id, me = ARGV[i + 1], ARGV[i + 1] .. order
  out[i] = out[i] or attempt(whole)
end
return out
