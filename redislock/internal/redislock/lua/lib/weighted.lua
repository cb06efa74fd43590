-- The queue of a lock that several hold at once. Each waiter has a weight: its permits, 1 for a reader, and all for a
-- writer.
local now, queue = import('now'), import('queue')
local weighted = {all = 1000000000}

-- A member without a weight waits for a mutex of the same name.
local function weight(m) return tonumber(string.match(m, '%*(%d+)$') or '1') end

function weighted.member(r) return r.id .. '*' .. decimal(r.weight) end

-- blocked returns nil if r fits into what is free after those ahead of it. Otherwise it returns when (ms) the grace
-- period of one of those ends, or 0. It admits those ahead that fit, and removes those that are gone. It reads no further
-- than the first waiter that does not fit, since nobody may overtake that one.
function weighted.blocked(k, r, free)
  local me, ahead, retryAt = weighted.member(r), 0, 0
  queue.addIfEarlier(k, me, r)
  for m in queue.members(k) do
    if m == me then break end
    local deadline, w, graceEnds = queue.deadline(k, m), weight(m), nil
    if deadline <= now.ms then
      queue.remove(k, m)
    elseif queue.admitted(k, m, deadline) then
      graceEnds = deadline
    elseif ahead + w <= free then
      local grace = queue.admit(k, m)
      graceEnds = grace and now.ms + grace
    elseif queue.present(k, m) then
      ahead = ahead + w
      break
    else
      queue.remove(k, m)
    end
    if graceEnds then ahead, retryAt = ahead + w, retryAt == 0 and graceEnds or math.min(retryAt, graceEnds) end
  end
  if ahead + r.weight > free then return r.weight > free and 0 or retryAt end
end

-- admit admits the waiters at the head that fit together, and tells the next to check when their grace has ended. It
-- removes those that are gone, and reports whether anybody is admitted.
function weighted.admit(k, free)
  local needed, longest, told = 0, 0, 0
  for m in queue.members(k) do
    local deadline = queue.deadline(k, m)
    if deadline <= now.ms then
      queue.remove(k, m)
    elseif told == 0 and needed + weight(m) <= free then
      local grace = queue.admitted(k, m, deadline) and deadline - now.ms or queue.admit(k, m)
      if grace then needed, longest = needed + weight(m), math.max(longest, grace) end
    elseif not queue.present(k, m) then
      queue.remove(k, m)
    elseif needed == 0 then
      break
    else
      told = told + 1
      queue.notify(k, m, told * longest)
      if told == queue.backups then break end
    end
  end
  return needed > 0
end

return weighted
