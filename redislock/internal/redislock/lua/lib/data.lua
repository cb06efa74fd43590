-- In Redisson's layout a name is a key, which may have the application's data.
local data = {}

-- isOwner reports whether a field begins like the owners of Redisson and pawl: "<UUID>:<number>".
function data.isOwner(field) return string.find(field, '^%x+%-%x+%-%x+%-%x+%-%x+:%d') ~= nil end

-- recognize reports whether a hash with this field, which would make it a lock, is data: it never expires, and the field
-- is no owner.
function data.recognize(key, field) return not data.isOwner(field) and redis.call('PTTL', key) == -1 end

-- keep takes the TTL of a hold off a hash that has other fields. A user without +persist sets one of 100 years.
function data.keep(key)
  if type(redis.pcall('PERSIST', key)) == 'table' then redis.call('PEXPIRE', key, '3155760000000') end
end

return data
