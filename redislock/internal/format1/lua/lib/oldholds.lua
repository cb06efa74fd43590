-- Reads the holds of format 1. Each is {"held", "kept" or "done"; its kind; its ID; ms left; permits; result}.
local oldholds = {}

-- hash reads a lock. The key may be the application's: one without a TTL, or a very large one, is not read.
function oldholds.hash(key)
  local left, size, holds = redis.call('PTTL', key), redis.pcall('HLEN', key), {}
  if left <= 0 or type(size) ~= 'number' or size > 20000 then return holds end
  local kind = redis.call('HGET', key, 'kind') or redis.call('HGET', key, 'mode') and 'read' or 'exclusive'
  local result = kind == 'once' and redis.call('HGET', key, 'done')
  if result then return {{'done', kind, '', left, 1, result}} end
  for _, field in ipairs(redis.call('HKEYS', key)) do
    local id, rest = string.match(field, '^(%x+%-[%x%-]+:%d+)(.*)$')
    local state = ({[''] = 'held', [':write'] = 'held', [':kept'] = 'kept', [':kept:write'] = 'kept'})[rest or '?']
    if state then holds[#holds + 1] = {state, string.find(rest, ':write$') and 'write' or kind, id, left, 1} end
  end
  return holds
end

-- permits reads the permits of a semaphore that have not expired.
function oldholds.permits(key)
  local now, holds, byID = import('now').ms, {}, {}
  local members = redis.call('ZRANGEBYSCORE', key, '(' .. decimal(now), '+inf', 'WITHSCORES')
  for i = 1, #members, 2 do
    local owner = string.match(members[i], '^(.*)/%d+$') or members[i]
    if not byID[owner] then
      local id, kept = string.gsub(owner, ':kept$', '')
      byID[owner] = {kept == 1 and 'kept' or 'held', 'permits', id, tonumber(members[i + 1]) - now, 0}
      holds[#holds + 1] = byID[owner]
    end
    byID[owner][5] = byID[owner][5] + 1
  end
  return holds
end

return oldholds
