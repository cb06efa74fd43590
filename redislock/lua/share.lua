-- Takes a share of a name in pawl's own layout: a read lock is one of very many, a write lock is all of them, and a
-- semaphore has its permits. However many a hold has, it costs the same. Or gets in line for it.
-- KEYS 1 lock, 2 due, 3 token, 4 line, 5 holds by expiry
-- ARGV 1 id, 2 ttl, 3 for how long the place counts as alive or "" not to wait, 4 span, 5 kind ("read" or "permits"), 6
--      weight, 7 limit
-- Replies {"new", token, limit}, or as lock.lua does for one request.
local lock, due, token, line, holds = unpack(KEYS)
local id, ttl, beat, span, kind = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5]
local k, limit, counter, set = tonumber(ARGV[6]), tonumber(ARGV[7]), nil, nil
local me = id .. '*' .. ARGV[6]
local time = redis.call('TIME')
--@ token
--@ line
--@ family
--@ weights
--@ shares

if redis.call('ZSCORE', due, '!' .. id) then return {'gone'} end
local have = redis.pcall('HGET', lock, 'kind')
if have ~= kind and redis.call('EXISTS', lock) == 1 and not idle(lock) then return {'mismatch', family(lock)} end
local used, total = tidy()
if have ~= kind or used == 0 and redis.call('EXISTS', line) == 0 then
  redis.call('HSET', lock, 'kind', kind, 'limit', ARGV[7], 'used', 0)
  used, total = 0, limit
end
if k > total then return {'mismatch', 'permits', total} end
local mine = redis.call('HGET', lock, id)
if mine then
  stretch(ttl)
  redis.call('ZADD', holds, 'GT', ms + ttl, id)
  return {'again', string.match(mine, '%d+$'), total}
end
local till = blocked(total - used)
if not till then
  local first = span == 1 and stamp() or reserve(span)
  redis.call('HSET', lock, id, ARGV[6] .. ' ' .. first)
  redis.call('HINCRBY', lock, 'used', ARGV[6])
  redis.call('ZADD', holds, ms + ttl, id)
  stretch(ttl)
  drop(me)
  return {'new', first, total}
end

if beat then
  enqueue(me, beat)
  stretch(beat) -- who waits keeps the limit
end
local next = redis.call('ZRANGE', holds, 0, 0, 'WITHSCORES')
local owner = next[1]
if owner and kind == 'read' and string.match(redis.call('HGET', lock, owner), '^%d+') == ARGV[7] then
  owner = owner .. ':write'
end
return {'held', next[2] and k > total - used and math.max(1, next[2] - ms) or 0, till > ms and till - ms + 1 or 0,
  ahead(me), {owner}, ''}
