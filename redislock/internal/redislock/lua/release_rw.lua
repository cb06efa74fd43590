-- Releases Redisson's read or write lock, or leaves its queue, and admits the next waiters.
-- KEYS request.rw; ARGV the ID, the token, and request.release with the kind "read" or "write"
-- Replies {1} if the hold was there, else {0}.
local now, request, tokens, holders = import('now'), import('request'), import('tokens'), import('holders')
local queue, weighted, redisson = import('queue'), import('weighted'), import('redisson')
local k, r = request.keys(request.rw), request.release(ARGV[1], ARGV[2], 3)
local channel = 'redisson_rwlock:' .. redisson.tag(k)

-- announceFree admits a writer, or all readers ahead of the first writer.
local function announceFree(payload)
  local m = queue.head(k)
  if m and queue.deadline(k, m) > now.ms and redisson.yieldBefore(k, channel, payload, m) or
    weighted.admit(k, weighted.all) then
    return
  end
  redisson.publish(channel, payload)
  redisson.yield(k, channel)
end

-- hasData reports whether the lock, of which all has the fields and values, has any field of the application. An owner
-- of an unusual form is known by its read hold.
local function hasData(all)
  for i = 1, #all, 2 do
    local isOwn = all[i] == 'mode' or import('data').isOwner(all[i])
    if not isOwn and redis.call('EXISTS', import('readers').key(k, all[i], 1)) == 0 then return true end
  end
end

local function releaseWrite()
  if r.last then tokens.trim(k, r.last) end
  redis.call('HDEL', k.lock, r.id .. ':write')
  local rest = redis.call('HGETALL', k.lock)
  if hasData(rest) then
    redis.call('HDEL', k.lock, 'mode')
    import('data').keep(k.lock)
  elseif r.keep then
    redis.call('HSET', k.lock, r.id .. ':kept:write', '1')
    if script.index then import('missing').save(k.lock, r.id .. ':kept:write', r.keep, 'write') end
    import('keys').expire(k.lock, r.keep)
    holders.outlive(k.details, r.keep)
    queue.notifyHead(k)
    redisson.publish(channel, '1')
    return 1
  elseif #rest > 2 then -- its holder also reads
    redis.call('HSET', k.lock, 'mode', 'read')
  else
    redis.call('DEL', k.lock)
  end
  holders.delete(k, r.id)
  announceFree('1')
  return 1
end

-- readHolds returns the keys of an owner who has count read holds.
local function readHolds(owner, count)
  local readers = import('readers')
  local all = readers.keys(k, r.id, owner)
  for i = 2, math.min(count, 1000) do all[#all + 1] = readers.key(k, owner, i) end
  return all
end

local function releaseRead(count)
  local live = 0
  for _, key in ipairs(readHolds(r.id, tonumber(count) or 1)) do live = live + redis.call('DEL', key) end
  redis.call('HDEL', k.lock, r.id)
  redis.call('HDEL', k.tokens, r.id)
  holders.delete(k, r.id, true)
  local longest, all = 0, redis.call('HGETALL', k.lock)
  if hasData(all) then -- even "mode" may be the application's
    import('data').keep(k.lock)
    return live > 0 and 1 or 0
  end

  -- The lock lives as long as the longest of the other read holds.
  for i = 1, #all, 2 do
    local holds = tonumber(all[i + 1]) or 0
    for _, key in ipairs(holds > 0 and readHolds(all[i], holds) or {}) do
      longest = math.max(longest, redis.call('PTTL', key))
    end
  end
  if r.keep and live > 0 then
    redis.call('HSET', k.lock, r.id .. ':kept', '1')
    redis.call('SET', import('readers').key(k, r.id .. ':kept', 1), '1', 'PX', decimal(r.keep))
    if script.index then import('missing').save(k.lock, r.id .. ':kept', r.keep, 'read') end
    longest = math.max(longest, r.keep)
  end
  if longest > 0 then
    import('keys').expire(k.lock, longest)
    queue.notifyHead(k)
  elseif redis.call('HGET', k.lock, 'mode') ~= 'write' then
    redis.call('DEL', k.lock, k.tokens)
    announceFree('0')
  end
  return live > 0 and 1 or 0
end

local function release()
  local writes = r.kind == 'write'
  local suffix = writes and ':write' or ''
  local count = redis.pcall('HGET', k.lock, r.id .. suffix)
  if type(count) == 'table' or count and r.notify and import('data').recognize(k.lock, r.id) then count = false end
  if count and r.token then
    local first
    if writes then first = tokens.first(k) else first = redis.call('HGET', k.tokens, r.id) end
    if first and first ~= r.token then return 0 end
  end
  if r.leave then queue.remove(k, weighted.member(r)) end
  if r.bar then queue.bar(k, r.id, r.bar) end
  if count then
    if r.notify then queue.send(r.id, '-' .. r.id) end
    if script.index then import('backups').remove(k.lock, r.id .. suffix) end
    return writes and releaseWrite() or releaseRead(count)
  end
  if r.leave and redis.call('EXISTS', k.queue) == 1 then
    local mode = redis.pcall('HGET', k.lock, 'mode')
    if not mode then
      announceFree('0')
    elseif mode == 'read' and not weighted.admit(k, weighted.all - 1) then -- all readers ahead of the first writer
      queue.notifyHead(k)
    end
  end
  return script.index and import('missing').release(k.lock, r, r.id .. suffix, r.id .. ':kept' .. suffix) or 0
end

return import('receipt').settle({release()})
