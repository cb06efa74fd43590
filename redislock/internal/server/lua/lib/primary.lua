-- A replica runs a script that only reads, on a copy that may be stale. After a failover, connections may still lead to
-- one. So a script must not report a result without a write.
local primary = {}

-- require fails the script with READONLY on a replica, by a write that changes nothing.
function primary.require(key)
  local write = redis.call('EXISTS', key) == 0 and {'DEL', key} or {'SET', key, '', 'NX'}
  local reply = redis.pcall(unpack(write))
  if type(reply) == 'table' and reply.err and string.find(reply.err, 'READONLY', 1, true) then
    redis.call(unpack(write))
  end
end

return primary
