-- Runs before acquire_mutex.lua for a member of a quorum: mutexes in pawl's own layout on a single server, which nobody
-- holds or waits for. It does in one step what that script and raise.lua do in turn. It leaves all other requests, and
-- all errors, to that script. See server/script.go, and docs/internals/redlock.md for the rules on tokens.
-- ARGV as there, with an offered token after each ID, and the number of tokens that the quorum needs before ttl
-- Replies for each "vote <token> <last token stored> <clock> <the lines of INFO that show a restart>"
local KEYS, ARGV, call = KEYS, ARGV, redis.pcall
local maxLag = 1000000 -- of an offer behind the clock, in microseconds
local reserved = 1024 -- tokens of a new name: as many as a hold with hand-offs reserves
local n = ARGV[1] + 0
local span, ttl, _, who, flags, id = unpack(ARGV, 2 * n + 2)

local function field(text, name)
  local _, at = string.find(text, name, 1, true)
  return at and string.match(text, '^%w+', at + 1)
end

-- incarnation returns the lines of INFO that show a restart. It returns false if the server may have gone back to older
-- data within maxLag: it has just started, or was a replica.
local function incarnation()
  local server, replication = call('INFO', 'server'), call('INFO', 'replication')
  if type(server) ~= 'string' or type(replication) ~= 'string' then return false end
  local run, uptime = field(server, '\nrun_id:'), field(server, '\nuptime_in_seconds:')
  local promoted = not string.find(field(replication, '\nmaster_replid2:') or '0', '^0+$')
  if not run or promoted or (tonumber(uptime or '') or 0) < 2 then return false end
  return 'run_id:' .. run .. '\nuptime_in_seconds:' .. uptime
end

-- highest returns the highest token in the text of a token key (see tokens.lua), or nil if that cannot be read.
local function highest(record)
  if type(record) ~= 'string' then return nil end
  local last, first = string.match(record, '^(%d+)[ +]?(%d*)$')
  return last and math.max(last + 0, tonumber(first) or 0)
end

-- lastVoted returns the token of a key that a vote has created, or nil. Any other key may have been created by a delayed
-- raise after a loss, and may be below a token that the member has confirmed.
local function lastVoted(record)
  if type(record) ~= 'string' then return nil end
  local last, again = string.match(record, '^(%d+)%+(%d+)$')
  return last and last == again and last + 0
end

-- choose returns the first token of a vote and how many it stores, or nil.
local function choose(record, offer, now)
  local last = lastVoted(record)
  if last and last < offer and offer <= now and now - offer <= maxLag then return offer, span + 0 end
  local floor = highest(record)
  if record and not (floor and floor < now) then return nil end
  local stamped = call('GET', KEYS[#KEYS])
  if type(stamped) == 'string' and (tonumber(stamped) or 0) >= now then return nil end
  return now, record and span + 0 or math.max(span + 0, reserved)
end

local results, voted = {}, 0
local index = flags == 'c1b' and KEYS[5 * n + 1] -- see lib/backups.lua
if flags == 'c1' or index then
  local now, tail
  for i = 1, n do
    local lock, deadlines, token = unpack(KEYS, 5 * i - 4, 5 * i - 2)
    local backup = index and index .. ':' .. lock
    if call('EXISTS', lock, deadlines, backup or lock) == 0 then
      if not now then
        local time, info = redis.call('TIME'), incarnation()
        if not info then break end
        now = time[1] * 1000000 + time[2]
        tail = ' ' .. time[1] .. string.sub('00000' .. time[2], -6) .. ' ' .. info
      end
      local offer = ARGV[2 * i + 1]
      local from, count = choose(call('GET', token), offer + 0, now)
      if from then
        local first = from == offer + 0 and offer or string.format('%.0f', from)
        local last = count == 1 and first or string.format('%.0f', from + count - 1)
        local stored = call('SET', token, last .. '+' .. last, 'PX', '86400100')
        if type(stored) ~= 'table' or not stored.ok then break end
        local owner = string.match(ARGV[2 * i], '^[^ ]*') -- see request.acquire
        if call('HSET', lock, owner, first, 'who', who) ~= 2 or call('PEXPIRE', lock, ttl) ~= 1 then
          call('DEL', lock)
          break
        end
        if index then
          local deadline = string.format('%.0f', math.floor(now / 1000) + ttl)
          redis.call('ZADD', index, deadline, lock)
          redis.call('HSET', backup, owner, deadline .. ' 3:who' .. #who .. ':' .. who .. '0:' .. #first .. ':' .. first)
        end
        results[i] = 'vote ' .. first .. ' ' .. last .. tail
        voted = voted + 1
      end
    end
  end
end
if voted == n then return n == 1 and id .. ' ' .. results[1] or {id, results} end

settled = results
table.remove(ARGV, 2 * n + 2)
for i = n, 1, -1 do table.remove(ARGV, 2 * i + 1) end
