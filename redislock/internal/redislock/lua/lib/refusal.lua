-- The reply to an acquisition that is refused.
local refusal = {}

-- held makes that reply. retryAt (ms) is when to try again, because another waiter's grace period has ended by then.
function refusal.held(remaining, retryAt, position, owner, who, value)
  script.refused = true
  local delay = retryAt and retryAt - import('now').ms or 0
  return {'held', remaining, delay > 0 and delay + 1 or 0, position, owner or false, who or '', value or ''}
end

return refusal
