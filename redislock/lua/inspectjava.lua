-- Reads all that is known of a name in Redisson's layout.
-- KEYS as in permits.lua, 8 fair queue, 9 its deadlines
-- Replies as inspect.lua does, and last all permits, pawl's too: {{name, ms left or -1}, …}.
local main, due, token, line, set, held, ours, queue, qdue = unpack(KEYS)
local time = redis.call('TIME')
--@ token
--@ line
--@ family
--@ tag
--@ places

local kind, limit, holds, permits, queued = family(main), 0, {}, {}, {}
local function add(kind, id, left, first)
  holds[#holds + 1] = {kind, id, left, first or false, 1}
  return holds[#holds]
end

if kind == 'permits' then
  local all, byid, never = redis.pcall('ZRANGE', set, 0, -1, 'WITHSCORES'), {}, 922337203685477
  limit = redis.call('GET', main) + #all / 2
  for i = 1, #all, 2 do
    local till = tonumber(all[i + 1])
    if till > ms then permits[#permits + 1] = {all[i], till >= never and -1 or till - ms} end
  end
  all = redis.call('ZRANGE', ours, 0, -1, 'WITHSCORES')
  for i = 1, #all, 2 do
    local id, n = string.match(all[i], '^(.*)/(%d+)$')
    byid[id] = byid[id] or add(kind, id, all[i + 1] - ms, redis.call('HGET', held, id))
    byid[id][5] = math.max(byid[id][5], n)
  end
elseif (kind == 'exclusive' or kind == 'read') and redis.call('HLEN', main) <= 10000 then
  local all, left = redis.call('HGETALL', main), redis.call('PTTL', main)
  for i = 1, #all, 2 do
    local field, count = all[i], tonumber(all[i + 1])
    if kind == 'exclusive' then
      if count and string.find(field, ':', 1, true) then add(kind, field, left, stamped(all[i + 1])) end
    elseif string.sub(field, -6) == ':write' then
      add('write', string.sub(field, 1, -7), left)
    elseif count then
      local most = -2
      for j = 1, math.min(count, 1000) do
        most = math.max(most, redis.call('PTTL', tag(main) .. ':' .. field .. ':rwlock_timeout:' .. j))
      end
      if most ~= -2 then add(kind, field, most, redis.call('HGET', held, field)) end
    end
  end
end
for _, m in ipairs(redis.pcall('LRANGE', queue, 0, -1)) do -- when they came is not known
  local there = listens(m) or listens(m, 'redisson_lock__channel:' .. tag(main) .. ':' .. m)
  if there and (tonumber(redis.pcall('ZSCORE', qdue, m)) or 0) > ms then queued[#queued + 1] = {m, 0} end
end
local waiters, places = living({unpack(queued, 1, math.min(#queued, 100))}, #queued)
return {limit, waiters, places, holds, select(3, recorded()) or false, permits}
