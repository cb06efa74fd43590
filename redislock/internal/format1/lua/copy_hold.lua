-- Writes a result or a minimum hold in the current format, unless it would replace something.
-- KEYS 1 the lock, 2 the expiries of its shared holds
-- ARGV 1 "1" for a dry run, 2 the kind ("once", "read", "permits", or "" for a mutex), 3 the field, 4 ms left,
--      5 the result, 6 the weight and 7 the limit of a shared hold
-- Replies "copied", "present" or "conflict".
local lock, expiries = unpack(KEYS)
local dry, kind, field, left, result, weight, limit = unpack(ARGV)
local shared, keyType = kind == 'read' or kind == 'permits', redis.call('TYPE', lock).ok

if keyType ~= 'none' then
  if keyType ~= 'hash' then return 'conflict' end
  -- A result also stands for the minimum hold of a cron tick.
  if redis.call('HEXISTS', lock, field) == 1 or redis.call('HEXISTS', lock, 'done') == 1 then return 'present' end
  if not shared then return 'conflict' end
  local state = redis.call('HMGET', lock, 'kind', 'used', 'limit')
  local used, have = tonumber(state[2] or ''), tonumber(state[3] or '')
  if state[1] ~= kind or not used or not have or used + weight > have then return 'conflict' end
end
if dry == '1' then return 'copied' end

if kind == 'once' then
  redis.call('HSET', lock, 'kind', kind, field, result)
elseif not shared then
  redis.call('HSET', lock, field, '1')
else
  if keyType == 'none' then redis.call('HSET', lock, 'kind', kind, 'limit', limit) end
  redis.call('HSET', lock, field, weight .. ' 0')
  redis.call('HINCRBY', lock, 'used', weight)
  redis.call('ZADD', expiries, decimal(import('now').ms + left), field)
end
local ttl = decimal(math.max(tonumber(left), redis.call('PTTL', lock)))
redis.call('PEXPIRE', lock, ttl)
script.primary = true
if shared then redis.call('PEXPIRE', expiries, ttl) end
return 'copied'
