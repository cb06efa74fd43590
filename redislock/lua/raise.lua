-- Lets later tokens begin above one, if the hold is there.
-- KEYS 1 lock, 2 token, 3 counter (fenced), hold (read), holds (share) or nothing
-- ARGV 1 field or permit, 2 "hash", "share", "read", "permits" or "fenced", 3 token
-- Replies 1, 0 if the hold is not there, or -1 if the token is too large.
local lock, token, third = unpack(KEYS)
local time = redis.call('TIME')
--@ token
local field, what, to, there = ARGV[1], ARGV[2], ARGV[3], nil
if what == 'permits' or what == 'share' then
  local till = redis.pcall('ZSCORE', third, field)
  there = type(till) == 'string' and tonumber(till) > time[1] * 1000
else
  there = redis.pcall('HEXISTS', lock, field) == 1 and (what ~= 'read' or redis.call('EXISTS', third) == 1)
end
if not there then return 0 end
if above(to, string.format('%.0f', (time[1] + 315360000) * 1000000)) then return -1 end -- driver.RaiseLimit
local last, _, first = recorded()
if what == 'hash' then first = stamped(redis.call('HGET', lock, field)) or first end
if not last or above(to, last) then record(to, '+', first or '0') end
if what == 'fenced' and above(to, redis.call('GET', third) or '0') then redis.call('SET', third, to) end
return 1
