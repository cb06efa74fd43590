-- Takes a read or a write lock of Redisson's, or gets in line for it. A writer in line stops readers that come later.
-- KEYS 1 lock, 2 due, 3 token, 4 line, 5 set of permits, 6 tokens of read holds, 7 hold (the key of a read hold)
-- ARGV 1 id, 2 ttl, 3 for how long the place counts as alive or "" not to wait, 4 span, 5 "1" to write
-- Replies as lock.lua does for one request.
local lock, due, token, line, set, held, hold = unpack(KEYS)
local id, ttl, beat, span, write, counter = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5] == '1', nil
local field, k, me = write and id .. ':write' or id, nil, nil
local time = redis.call('TIME')
--@ token
--@ line
--@ family
--@ weights
k = write and everything or 1
me = id .. '*' .. k

local function take(mode)
  if write then
    local first = reserve(span)
    redis.call('HSET', lock, 'mode', 'write', field, '1')
    redis.call('PEXPIRE', lock, ttl)
    return first
  end
  local first = reserve(1)
  if not mode then redis.call('DEL', held) end
  redis.call('HSET', lock, 'mode', 'read', id, '1')
  redis.call('SET', hold, '1', 'PX', ttl)
  redis.call('HSET', held, id, first)
  extend(lock, ttl)
  extend(held, ttl)
  return first
end

if redis.call('EXISTS', lock, due) == 0 then return take() end
if redis.call('ZSCORE', due, '!' .. id) then return {'gone'} end
local mode = redis.pcall('HGET', lock, 'mode')
if type(mode) == 'table' and idle(lock) then mode = false end
if type(mode) == 'table' or not mode and redis.call('EXISTS', lock) == 1 then return {'mismatch', family(lock)} end
if mode and redis.call('HEXISTS', lock, field) == 1 then
  extend(lock, ttl)
  if write then return {'again', select(3, recorded()) or reserve(1)} end
  redis.call('SET', hold, '1', 'PX', ttl)
  return {'again', redis.call('HGET', held, id) or reserve(1)}
end

local fits = not mode or mode == 'read' and not write
local till = fits and (others() or blocked(mode and everything - 1 or everything))
if fits and not till then
  drop(me)
  return take(mode)
end
if beat then enqueue(me, beat) end
local owners = {}
if mode and redis.call('HLEN', lock) <= 33 then
  for _, f in ipairs(redis.call('HKEYS', lock)) do
    if f ~= 'mode' then owners[#owners + 1] = f end
  end
end
return {'held', redis.call('PTTL', lock), till and till > ms and till - ms + 1 or 0, ahead(me), owners, ''}
