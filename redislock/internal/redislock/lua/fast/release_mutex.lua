-- The fast path of release_mutex.lua: plain releases of stamped mutexes in pawl's own layout on a single server, which
-- nobody waits for. It leaves all other requests, and all errors, to that script. See server/script.go.
local KEYS, ARGV, call = KEYS, ARGV, redis.pcall
local n = (#ARGV - 3) / 2 -- besides the IDs and tokens: their number, and the prelude's two
local flags = ARGV[#ARGV - 1]
local index = flags == 'r1b' and KEYS[5 * n + 1] -- see lib/backups.lua
if (flags == 'r1' or index) and #KEYS == 5 * n + (index and 2 or 1) and ARGV[1] + 0 == n then
  local released = 0
  if n == 1 then
    local lock = KEYS[1]
    if call('EXISTS', KEYS[2]) == 0 and call('HGET', lock, ARGV[2]) == ARGV[3] and
      type(index and call('DEL', lock, index .. ':' .. lock) or call('DEL', lock)) == 'number' then
      released = 1
      if index then redis.call('ZREM', index, lock) end
    end
  else
    local deadlines, locks, seen, results = {}, {}, {}, {}
    for i = 1, n do deadlines[i] = KEYS[5 * i - 3] end
    local nobodyWaits = call('EXISTS', unpack(deadlines)) == 0
    for i = 1, n do
      local lock = KEYS[5 * i - 4]
      if not seen[lock] and call('HGET', lock, ARGV[2 * i]) == ARGV[2 * i + 1] and
        (nobodyWaits or call('EXISTS', deadlines[i]) == 0) then
        seen[lock] = true
        locks[#locks + 1] = lock
        results[i] = 1
      end
    end
    local held = #locks
    for i = 1, index and held or 0 do locks[held + i] = index .. ':' .. locks[i] end
    if held > 0 and type(call('DEL', unpack(locks))) == 'number' then
      released = held
      settled = results
      if index then redis.call('ZREM', index, unpack(locks, 1, held)) end
    end
  end
  if released == n then
    local id = ARGV[#ARGV]
    call('SET', KEYS[#KEYS], id .. ' ;', 'PX', '10000') -- see receipt.lua
    return id .. ' 1'
  end
end
