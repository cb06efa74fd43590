-- The fast path of release_mutex.lua: plain releases of stamped mutexes in pawl's own layout on a single server, which
-- nobody waits for. It leaves all other requests, and all errors, to that script. See server/script.go.
local KEYS, ARGV, call = KEYS, ARGV, redis.pcall
local n = (#ARGV - 3) / 2 -- besides the IDs and tokens: their number, and the prelude's two
local flags = ARGV[#ARGV - 1]
local index = flags == 'r1b' and KEYS[5 * n + 1] -- see lib/backups.lua
if (flags == 'r1' or index) and #KEYS == 5 * n + (index and 2 or 1) and ARGV[1] + 0 == n then
  local released, locks = 0, {}
  if n == 1 then
    if call('EXISTS', KEYS[2]) == 0 and call('HGET', KEYS[1], ARGV[2]) == ARGV[3] and call('DEL', KEYS[1]) == 1 then
      released, locks[1] = 1, KEYS[1]
    end
  else
    local deadlines, seen, results = {}, {}, {}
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
    if #locks > 0 and type(call('DEL', unpack(locks))) == 'number' then
      released = #locks
      settled = results
    end
  end
  if index and released > 0 then
    local backups = {}
    for i = 1, released do backups[i] = index .. ':' .. locks[i] end
    redis.call('DEL', unpack(backups))
    redis.call('ZREM', index, unpack(locks))
  end
  if released == n then
    local id = ARGV[#ARGV]
    call('SET', KEYS[#KEYS], id .. ' ;', 'PX', '10000') -- see receipt.lua
    return id .. ' 1'
  end
end
