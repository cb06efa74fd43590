-- Marks a token key of format 1 as copied, unless it has changed since it was read.
-- KEYS 1 the key; ARGV 1 its text, 2 the marked text
-- Replies 1 if it has the marked text now, or has expired.
local text = redis.call('GET', KEYS[1])
if text == ARGV[1] then
  redis.call('SET', KEYS[1], ARGV[2], 'PX', decimal(math.max(1, redis.call('PTTL', KEYS[1]))))
end
return (not text or text == ARGV[1] or text == ARGV[2]) and 1 or 0
