-- Releases a hold of acquire_shared.lua, or leaves its queue, and admits the next waiters.
-- KEYS request.shared; ARGV the ID, the token, and request.release
-- Replies {1} if the hold was there, else {0}.
local now, request, queue, shares = import('now'), import('request'), import('queue'), import('shares')

local function release(k, r)
  if script.index then import('evicted').restore(k) end
  local mine = redis.pcall('HGET', k.lock, r.id)
  local first = type(mine) == 'string' and string.match(mine, '%d+$')
  if first and r.token and first ~= r.token then return 0 end
  if r.leave then queue.remove(k, import('weighted').member(r)) end
  if r.bar then queue.bar(k, r.id, r.bar) end
  if not first and not r.leave then return 0 end

  local live = first and tonumber(redis.call('ZSCORE', k.expiries, r.id) or '0') > now.ms
  if first then
    if r.last then import('tokens').trim(k, r.last) end
    local weight = shares.remove(k, r.id)
    if live and r.notify then queue.send(r.id, '-' .. r.id) end
    if live and r.keep then -- taken by an owner that nobody can renew or release
      shares.add(k, r.id .. ':kept', weight, '0', r.keep)
      queue.notifyAll(k, r.keep) -- an expiry notifies nobody
    end
  end
  if type(mine) ~= 'table' and redis.call('EXISTS', k.lock) == 1 then shares.admit(k) end
  return live and 1 or 0
end

return import('receipt').settle({release(request.keys(request.shared), request.release(ARGV[1], ARGV[2], 3))})
