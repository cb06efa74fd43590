-- Takes mutexes, elections and onces, or gets in line for them. Each request is whole, and is treated as if it had come alone.
-- KEYS for each 1 lock, 2 due, 3 token, 4 line; in Redisson's layout 5 set of permits, 6 queue, 7 its deadlines, 8 counter (fenced only)
-- ARGV 1 number of requests; for each 1 id, 2 ttl, 3 "" not to wait, or for how long the place counts as alive, and "~" if it keeps
--      its order, 4 how many more: 0, or 3: 1 span, 2 kind ("" for a mutex), 3 value
-- Replies for each the first token, or {"again", token}, {"held", pttl, again, ahead, owners, value}, {"done", pttl, result},
-- {"mismatch", family}, {"gone"}, or an error.
local time, n, ask = redis.call('TIME'), tonumber(ARGV[1]), redis.pcall
local each, k, a, out, left, fresh = #KEYS / n, 0, 1, {}, {}, nil

-- The usual case: a mutex that nobody has and nobody waits for.
for i = 1, n do
  local lock, more, answer = KEYS[k + 1], ARGV[a + 4], nil
  if more == '0' and clock and each < 8 and ask('EXISTS', lock, KEYS[k + 2], KEYS[k + 3]) == 0 then
    if not fresh then -- a token above all that were ever stamped; it serves for all, since a name is taken here once at most
      local now = time[1] .. string.sub('00000' .. time[2], -6)
      local last = ask('SET', clock, now, 'PX', '86400001', 'GET')
      if last and not (type(last) == 'string' and #last == #now and last < now) then -- the server's clock was set back
        ask('SET', clock, last, 'PX', '86400001')
      else
        fresh = now
      end
    end
    answer = fresh and ask('HSET', lock, ARGV[a + 1], fresh)
    if answer == 1 then
      answer = ask('PEXPIRE', lock, ARGV[a + 2])
      if answer == 1 then answer = fresh else ask('DEL', lock) end
    end
  end
  if answer then out[i] = answer else left[#left + 1] = {i, k, a} end
  k, a = k + each, a + 4 + more
end
if #left == 0 then return out end

local lock, due, token, line, set, queue, qdue, counter, id, ttl, beat, me, span, kind, value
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
  if beat and join(me, beat) and kind == '' and owners and owners[1] and redis.call('ZCARD', line) == 1 then want(owners[1]) end
  return {'held', redis.call('PTTL', lock), till and till - ms + 1 or 0, ahead(me), owners or {},
    kind == 'leader' and redis.call('HGET', lock, 'value') or ''}
end

for _, at in ipairs(left) do
  local i, k, a = unpack(at)
  lock, due, token, line, set, queue, qdue, counter = unpack(KEYS, k + 1, k + each)
  id, ttl, span, kind, value = ARGV[a + 1], ARGV[a + 2], 1, '', ''
  local wait, order = string.match(ARGV[a + 3], '^(%d*)(~?)$')
  beat, me = tonumber(wait), id .. order
  if ARGV[a + 4] ~= '0' then span, kind, value = tonumber(ARGV[a + 5]), ARGV[a + 6], ARGV[a + 7] end
  out[i] = attempt(whole)
end
return out
