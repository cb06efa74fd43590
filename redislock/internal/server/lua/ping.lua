-- Publishes at the primary. A replica refuses the DEL, which makes the client reconnect.
-- KEYS 1 a key that does not exist; ARGV 1 channel
-- Replies the number of subscribers, or why the user may not publish.
redis.call('DEL', KEYS[1])
local n = redis.pcall('PUBLISH', ARGV[1], 'ping')
return type(n) == 'table' and n.err or n
