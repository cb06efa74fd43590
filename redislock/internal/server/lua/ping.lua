-- Publishes at the primary. A replica refuses the script, which makes the client reconnect.
-- KEYS 1 any key; ARGV 1 channel
-- Replies the number of subscribers, or why the user may not publish.
local n = redis.pcall('PUBLISH', ARGV[1], 'ping')
return type(n) == 'table' and n.err or n
