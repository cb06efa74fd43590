-- WAIT counts only the writes of its own connection. A request may write nothing, because an earlier copy has done its
-- work. WAIT would then succeed at once, although no replica may have that work.
local replicas = {}

-- touch follows the i-th of n requests, if script.replicated is set. It gives the first of the request's keys that
-- expires the TTL it has. A replica that confirms this write has all earlier ones.
--
-- Replicas need not confirm a refusal, and a server that refuses writes can still give it.
function replicas.touch(i, n)
  if script.refused then return end
  local count = #KEYS / n
  for at = (i - 1) * count + 1, i * count do
    local left = redis.call('PTTL', KEYS[at])
    if left > 0 and redis.call('PEXPIRE', KEYS[at], decimal(left)) == 1 then
      script.replicated = false
      return
    end
  end
end

return replicas
