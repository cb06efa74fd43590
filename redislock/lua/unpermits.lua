-- Gives permits of Redisson's back, or gives up a place for them, and lets the next ones in.
-- KEYS as in permits.lua
-- ARGV 1 id, 2 its token or "", 3 the last token used or "", 4 ms to keep or "", 5 "1" to leave a place, 6 ms to refuse
--      requests of id that are still on their way or "", 7 "1" if the holder is to be told, 8 permits, 9 … their names,
--      and with 4 those under which they are kept
-- Replies 1 if the permits were there, else 0.
local sem, due, token, line, set, held, ours = unpack(KEYS)
local id, keep, k = ARGV[1], ARGV[4], tonumber(ARGV[8])
local me, lock = id .. '*' .. k, sem
local time = redis.call('TIME')
--@ line
--@ tag
--@ java
--@ weights
local channel = 'redisson_sc:' .. tag(sem)

local first = redis.call('HGET', held, id)
if ARGV[2] ~= '' and first and first ~= ARGV[2] then return 0 end
if ARGV[5] == '1' then drop(me) end
if ARGV[6] ~= '' then refuse(id, ARGV[6]) end

local back, live = 0, 0
for i = 1, k do
  local till = redis.pcall('ZSCORE', set, ARGV[8 + i])
  if type(till) == 'string' then
    back = back + redis.call('ZREM', set, ARGV[8 + i])
    if tonumber(till) > ms then live = 1 end
  end
  redis.call('ZREM', ours, id .. '/' .. i)
end
redis.call('HDEL', held, id)
if live == 1 and ARGV[7] == '1' then publish('pawl:client:' .. process(id), '-' .. id) end
if live == 1 and keep ~= '' then
  for i = 1, k do
    redis.call('ZADD', set, ms + keep, ARGV[8 + k + i])
    redis.call('ZADD', ours, ms + keep, id .. ':kept/' .. i)
  end
  back = 0
  hint()
end
local v = redis.pcall('GET', sem)
v = type(v) == 'string' and tonumber(v) or nil
if not v then return live end
if back > 0 then
  v = redis.call('INCRBY', sem, back)
  tell(channel, v)
  if v <= back then stand(channel) end -- all were taken
end
front(v)
return live
