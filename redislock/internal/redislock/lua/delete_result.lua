-- Deletes the result of a once, if it is the one that was read. Tokens have keys of their own.
-- KEYS request.mutex; ARGV 1 the SHA-1 of the result, 2 when it expires, 3 by how many ms that may differ
-- Replies 1 if it was deleted, 0 if the name has no result, and -1 if it has another.
script.mustWrite = true
local value, _, expiry = import('result').read(KEYS[1])
if not value then return 0 end
if redis.sha1hex(value) ~= ARGV[1] or math.abs(tonumber(expiry) - tonumber(ARGV[2])) > tonumber(ARGV[3]) then return -1 end
redis.call('DEL', KEYS[1])
if script.index then import('backups').remove(KEYS[1], 'done') end
script.primary = true
return 1
