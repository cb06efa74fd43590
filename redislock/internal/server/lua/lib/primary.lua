-- A replica runs a script that only reads, on a copy that may be stale. After a failover, connections may still lead to
-- one. So no script reports a result without a write: see epilogue.lua. Package redisfence uses this module too.
local primary = {}

-- require fails the script with READONLY on a replica, by a write that changes nothing. It cannot recognize a replica
-- for a user who may only read. With writable it also fails with NOREPLICAS, as a former primary does that has restarted
-- without its data. kind is the key's type, if the caller knows it.
function primary.require(key, writable, kind)
  local found = kind and {ok = kind} or redis.pcall('TYPE', key)
  if type(found) ~= 'table' or not found.ok then return end
  local write = {'HDEL', key, 'pawl: no such field'}
  if found.ok == 'none' then write = {'DEL', key} end
  -- On Kvrocks, SET with NX overwrites any other type. And the key may have expired by now, so a new one must expire too.
  if found.ok == 'string' then write = {'SET', key, '', 'NX', 'PX', '1'} end
  if redis.acl_check_cmd and not redis.acl_check_cmd(unpack(write)) then return end -- which records no violation
  local reply = redis.pcall(unpack(write))
  local refusal = type(reply) == 'table' and reply.err or ''
  if string.find(refusal, 'READONLY', 1, true) or writable and string.find(refusal, 'NOREPLICAS', 1, true) then
    redis.call(unpack(write))
  end
end

return primary
