-- Ends a hold of share.lua, or gives up a place for it, and lets the next ones in.
-- KEYS as in share.lua
-- ARGV 1 id, 2 its token or "", 3 the last token used or "", 4 ms to keep or "", 5 "1" to leave a place, 6 ms to refuse
--      requests of id that are still on their way or "", 7 "1" if the holder is to be told, 8 weight
-- Replies 1 if the hold was there, else 0.
local lock, due, token, line, holds = unpack(KEYS)
local id, keep, counter = ARGV[1], ARGV[4], nil
local time = redis.call('TIME')
--@ token
--@ line
--@ weights
--@ shares

local mine = redis.pcall('HGET', lock, id)
local first = type(mine) == 'string' and string.match(mine, '%d+$')
if first and ARGV[2] ~= '' and first ~= ARGV[2] then return 0 end
if ARGV[5] == '1' then drop(id .. '*' .. ARGV[8]) end
if ARGV[6] ~= '' then refuse(id, ARGV[6]) end
if not first and ARGV[5] == '' then return 0 end

local live = first and tonumber(redis.call('ZSCORE', holds, id)) > ms
if first then
  if ARGV[3] ~= '' then used(ARGV[3]) end
  local weight = back(id)
  if live and ARGV[7] == '1' then publish('pawl:client:' .. process(id), '-' .. id) end
  if live and keep ~= '' then -- taken, but not by anybody who could renew or release it
    redis.call('HSET', lock, id .. ':kept', weight .. ' 0')
    redis.call('HINCRBY', lock, 'used', weight)
    redis.call('ZADD', holds, ms + keep, id .. ':kept')
    stretch(tonumber(keep))
    hint()
  end
end
if redis.call('EXISTS', lock) == 1 then pass() end
return live and 1 or 0
