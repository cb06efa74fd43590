-- Reads all that is known of a name in pawl's own layout.
-- KEYS 1 lock, 2 due, 3 token, 4 line, 5 holds by expiry
-- Replies {limit of a semaphore or 0, waiters, {{place, µs of its arrival}, …},
--   {{kind, id, ms left, token or false, permits, value}, …}, the recorded token or false}.
local lock, due, token, line, holds = unpack(KEYS)
local set, time = nil, redis.call('TIME')
--@ token
--@ line
--@ family
--@ places

local all, kind = {}, family(lock)
local fields = string.find(kind, ':', 1, true) and {} or redis.call('HGETALL', lock)
local function get(field) return redis.call('HGET', lock, field) end
for i = 1, #fields, 2 do
  local id, value = fields[i], fields[i + 1]
  local till = tonumber(redis.call('ZSCORE', holds, id) or nil)
  if till and till > ms then
    local weight, first = string.match(value, '^(%d+) (%d+)$')
    local writes = kind == 'read' and weight == get('limit')
    all[#all + 1] = {writes and 'write' or kind, id, till - ms, first, writes and 1 or weight}
  elseif not till and string.find(id, ':', 1, true) then
    all[#all + 1] = {kind, id, redis.call('PTTL', lock), stamped(value) or false, 1, get('value')}
  end
end
local waiters, places = living({}, 0)
return {kind == 'permits' and get('limit') or 0, waiters, places, all, select(3, recorded()) or false}
