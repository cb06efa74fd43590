-- The fast path of acquire_mutex.lua: mutexes of one token in pawl's own layout on a single server, which nobody waits
-- for. It grants free ones, and refuses a single request that does not wait. It leaves all other requests, and all
-- errors, to that script. See LoadWithFastPath in server/script.go.
local KEYS, ARGV, call = KEYS, ARGV, redis.pcall
local n = #ARGV - 6 -- besides the IDs: their number, ttl, wait, who, and the prelude's two
local flags = ARGV[n + 5]
local index = (flags == 'c1b' or flags == 'c1bw') and KEYS[5 * n + 1] -- see lib/backups.lua
if (flags == 'c1' or flags == 'c1w' or index) and #KEYS == 5 * n + (index and 2 or 1) and ARGV[1] + 0 == n then
  local backups, listed, deadline, record = index and {}, index and {}, nil, nil
  for i = 1, index and n or 0 do backups[i] = index .. ':' .. KEYS[5 * i - 4] end

  -- One command checks all names, unless one occurs twice: its second request must see the first one's hold.
  local allFree = false
  if n > 1 then
    local keys, seen, twice = {}, {}, false
    for i = 1, n do
      local lock = KEYS[5 * i - 4]
      twice = twice or seen[lock]
      seen[lock] = true
      keys[3 * i - 2] = lock
      keys[3 * i - 1] = KEYS[5 * i - 3]
      keys[3 * i] = KEYS[5 * i - 2]
    end
    for i = 1, index and n or 0 do keys[3 * n + i] = backups[i] end
    allFree = not twice and call('EXISTS', unpack(keys)) == 0
    settled = {}
  end

  local clock, ttl, who, left, stamp = KEYS[#KEYS], ARGV[n + 2], ARGV[n + 4], n, nil
  for i = 1, n do
    local lock = KEYS[5 * i - 4]
    local deadlines, token = KEYS[5 * i - 3], KEYS[5 * i - 2]
    local existing = allFree and 0 or index and call('EXISTS', lock, deadlines, token, backups[i]) or
      call('EXISTS', lock, deadlines, token)
    local withBackup = index and existing == 2 and n == 1 and call('EXISTS', deadlines, token) == 0
    if existing == 0 then
      -- One token serves all requests, since their names differ. There is none if the server's clock was set back, or
      -- if the clock key is the application's.
      if not stamp then
        local clockTTL = call('PTTL', clock)
        if type(clockTTL) ~= 'number' or clockTTL == -1 then break end
        local time = redis.call('TIME')
        stamp = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
        local last = call('SET', clock, stamp, 'PX', '86400001', 'GET')
        if last and type(last) ~= 'string' then break end
        if last and not (#last == #stamp and last < stamp and string.find(last, '^%d+$')) then
          call('SET', clock, last, 'PX', string.format('%.0f', math.max(clockTTL, 1))) -- as it was
          break
        end
        if index then
          deadline = string.format('%.0f', string.sub(stamp, 1, -4) + ttl)
          record = deadline .. ' 3:who' .. #who .. ':' .. who .. '0:' .. #stamp .. ':' .. stamp -- see lib/evicted.lua
        end
      end
      local owner = string.match(ARGV[i + 1], '^[^ ]*') -- see request.acquire
      if call('HSET', lock, owner, stamp, 'who', who) == 2 and call('PEXPIRE', lock, ttl) == 1 then
        if index then
          redis.call('HSET', backups[i], owner, record)
          listed[#listed + 1] = deadline
          listed[#listed + 1] = lock
        end
        left = left - 1
        if settled then settled[i] = stamp end
      else
        call('DEL', lock)
      end
    elseif (existing == 1 or withBackup) and n == 1 and ARGV[4] == '' and call('HLEN', lock) == 2 then
      -- Only the lock exists, so nobody waits or is barred. A mutex has its owner and then "who", or the reverse.
      local all = redis.call('HGETALL', lock)
      local owner, field, description = all[1], all[3], all[4]
      if owner == 'who' then owner, field, description = all[3], all[1], all[2] end
      local heldByOther = field == 'who' and owner ~= ARGV[2] and string.find(owner, ':', 1, true)
      if heldByOther and call('HDEL', lock, 'pawl: no such field') == 0 then -- a replica refuses that: see primary.lua
        return {ARGV[7], {{'held', redis.call('PTTL', lock), 0, 0, owner, description}}}
      end
    end
  end
  if index and listed[1] then redis.call('ZADD', index, unpack(listed)) end
  if left == 0 then return ARGV[n + 6] .. ' ' .. stamp end
end
