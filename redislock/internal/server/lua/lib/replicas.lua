-- WAIT counts only the writes of its own connection. A run may write nothing, because an earlier request has done its
-- work. WAIT would then succeed at once, although no replica may have that work.
local replicas = {}

-- touch gives the first key that expires the TTL it has. A replica that confirms this write has all earlier ones.
function replicas.touch()
  for _, key in ipairs(KEYS) do
    local left = redis.call('PTTL', key)
    if left > 0 then return redis.call('PEXPIRE', key, decimal(left)) end
  end
end

return replicas
