-- Reads all that is known of a name in Redisson's layout.
-- KEYS request.semaphore
-- Replies as inspect.lua does, and last all permits, pawl's too: {{name, ms left or -1}, …}.
local now, request, tokens, holders = import('now'), import('request'), import('tokens'), import('holders')
local queue, readers, fairqueue = import('queue'), import('readers'), import('fairqueue')
local k = request.keys(request.semaphore)
local kind, limit, holds, permits = import('keys').family(k), 0, {}, {}

local function add(as, id, left, first)
  holds[#holds + 1] = {as, id, left, first or false, 1, holders.get(k, id, as == 'read' or as == 'permits')}
  return holds[#holds]
end

local function readSemaphore()
  local all, byID, never = redis.pcall('ZRANGE', k.permits, '0', '-1', 'WITHSCORES'), {}, 922337203685477
  limit = tonumber(redis.call('GET', k.lock)) + #all / 2
  for i = 1, #all, 2 do
    local expiry = tonumber(all[i + 1])
    if expiry > now.ms then permits[#permits + 1] = {all[i], expiry >= never and -1 or expiry - now.ms} end
  end
  all = redis.call('ZRANGE', k.ownPermits, '0', '-1', 'WITHSCORES')
  for i = 1, #all, 2 do
    local id, n = string.match(all[i], '^(.*)/(%d+)$')
    byID[id] = byID[id] or add(kind, id, tonumber(all[i + 1]) - now.ms, redis.call('HGET', k.tokens, id))
    byID[id][5] = math.max(byID[id][5], tonumber(n))
  end
end

local function readLock()
  local all, left = redis.call('HGETALL', k.lock), redis.call('PTTL', k.lock)
  for i = 1, #all, 2 do
    local field, count = all[i], tonumber(all[i + 1])
    if kind == 'exclusive' then
      if count and string.find(field, ':', 1, true) then add(kind, field, left, tokens.stamped(all[i + 1])) end
    elseif string.sub(field, -6) == ':write' then
      add('write', string.sub(field, 1, -7), left)
    elseif count then
      local longest = -2
      for j = 1, math.min(count, 1000) do
        longest = math.max(longest, redis.call('PTTL', readers.key(k, field, j)))
      end
      if longest ~= -2 then add(kind, field, longest, redis.call('HGET', k.tokens, field)) end
    end
  end
end

if kind == 'permits' then
  readSemaphore()
elseif (kind == 'exclusive' or kind == 'read') and redis.call('HLEN', k.lock) <= 10000 then
  readLock()
end
for _, record in ipairs(script.index and import('missing').list(k) or {}) do
  add(record[1], record.owner, record.left)
end

local waiters, count = {}, 0
for _, m in ipairs(redis.pcall('LRANGE', k.fairQueue, '0', '-1')) do -- their time of arrival is not known
  local present = queue.present(k, m) or queue.present(k, m, fairqueue.channel(k, m))
  if present and (tonumber(redis.pcall('ZSCORE', k.fairDeadlines, m)) or 0) > now.ms then
    count = count + 1
    if count <= 100 then waiters[count] = {m, 0, queue.who(k, m)} end
  end
end
waiters, count = queue.list(k, waiters, count)
return {limit, count, waiters, holds, tokens.first(k) or false, permits}
