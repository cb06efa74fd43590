-- Reads those of several names in pawl's own layout that are held as mutexes, and have no queue. Any other name may be of
-- any size, and is left to inspect.lua. So the time of this script depends only on the number of names.
-- KEYS for each name: 1 lock, 2 token, 3 queue
-- Replies for each as inspect.lua does, or 0 if it is left to that script.
local tokens = import('tokens')

local function inspect(lock, token, queue)
  if redis.pcall('HLEN', lock) ~= 2 then return 0 end
  local others = redis.call('EXISTS', token, queue)
  if others > 0 and redis.call('EXISTS', queue) == 1 then return 0 end

  -- A mutex has its owner and then "who", or the reverse.
  local owner, value, field, who = unpack(redis.call('HGETALL', lock))
  if owner == 'who' then owner, value, field, who = field, who, owner, value end
  if field ~= 'who' or not string.find(owner, ':', 1, true) then return 0 end

  local hold = {'exclusive', owner, redis.call('PTTL', lock), tokens.stamped(value) or false, 1, who}
  return {0, 0, {}, {hold}, others > 0 and tokens.first({token = token}) or false}
end

local results = {}
for at = 1, #KEYS, 3 do results[#results + 1] = inspect(unpack(KEYS, at, at + 2)) end
return results
