-- Reads all that is known of a name in pawl's own layout.
-- KEYS request.shared
-- Replies {limit of a semaphore or 0, number of waiters, the list of queue.list,
--   {{kind, ID, ms left, token, permits, description, value}, …}, the recorded token}.
local now, request, tokens, holders = import('now'), import('request'), import('tokens'), import('holders')
local k = request.keys(request.shared)
local kind, holds = import('keys').family(k), {}
local function get(field) return redis.call('HGET', k.lock, field) end
local limit = (kind == 'read' or kind == 'permits') and tonumber(get('limit') or '')

local fields = string.find(kind, ':', 1, true) and {} or redis.call('HGETALL', k.lock)
for i = 1, #fields, 2 do
  local id, value = fields[i], fields[i + 1]
  local expiry = tonumber(redis.call('ZSCORE', k.expiries, id) or '')
  if expiry and expiry > now.ms then
    local weight, first = string.match(value, '^(%d+) (%d+)$')
    local writes = kind == 'read' and tonumber(weight or '') == limit
    holds[#holds + 1] = {writes and 'write' or kind, id, expiry - now.ms, first or false, not writes and weight or 1,
      holders.get(k, id, true)}
  elseif not expiry and string.find(id, ':', 1, true) then
    holds[#holds + 1] = {kind, id, redis.call('PTTL', k.lock), tokens.stamped(value) or false, 1, holders.get(k, id),
      get('value')}
  end
end
local known = {['type:none'] = true, exclusive = true, read = true, permits = true, leader = true, once = true}
if #holds == 0 and not known[kind] then -- what cannot be read counts as held
  holds[1] = {kind, 'unknown', redis.call('PTTL', k.lock), false, 1}
end
if kind ~= 'permits' then limit = 0 end
if kind == 'type:none' and script.index then holds, limit = import('evicted').inspect(k.lock) end
local waiters, count = import('queue').list(k, {}, 0)
return {limit or 0, count, waiters, holds, tokens.first(k) or false}
