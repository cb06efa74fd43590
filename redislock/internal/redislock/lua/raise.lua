-- Lets later tokens begin above one, if the hold is there. Each request is treated as if it had come alone.
-- KEYS for each: 1 lock, 2 token, 3 by form: the counter (fenced), readHold (read), expiries (shared) or permits
-- ARGV the number of requests; for each 1 field or permit, 2 form as in renew.lua or "fenced", 3 token; optionally "info"
-- Replies for each 1, 0 if the hold is not there, or -1 if the token is too large. With "info" it replies for each
-- {that, the result of incarnation}.
local tokens, n = import('tokens'), tonumber(ARGV[1])

local function raise(i)
  local field, form, to = unpack(ARGV, 3 * i - 1, 3 * i + 1)
  local count = #KEYS / n
  local lock, token, byForm = unpack(KEYS, (i - 1) * count + 1, i * count)
  local k = {lock = lock, token = token, counter = form == 'fenced' and byForm}
  if script.index and (form == 'hash' or form == 'shared') then
    import('evicted').restore({lock = k.lock, expiries = byForm})
  end
  if form == 'shared' and redis.pcall('HEXISTS', k.lock, field) ~= 1 then return 0 end
  if form == 'permits' and not import('keys').free(k.lock) then return 0 end
  if form == 'permits' or form == 'shared' then
    local expiry = import('keys').expiry(byForm, field)
    if not expiry or expiry <= import('now').ms then return 0 end
    if form == 'shared' then tokens.protect(k, to, string.match(redis.call('HGET', k.lock, field), '%d+$')) end
    return tokens.raise(k, to)
  end
  local value = redis.pcall('HGET', k.lock, field)
  if type(value) ~= 'string' or form == 'read' and redis.call('EXISTS', byForm) == 0 then return 0 end
  return tokens.raise(k, to, tokens.stamped(value))
end

-- incarnation returns the lines of INFO that ParseIncarnation reads, or "" if INFO is refused. A server neither restarts
-- nor is promoted during a script, so they apply to all its requests.
local function incarnation()
  local server, replication = redis.pcall('INFO', 'server'), redis.pcall('INFO', 'replication')
  if type(server) ~= 'string' or type(replication) ~= 'string' then return '' end
  local text, lines = '\n' .. server .. '\n' .. replication, ''
  for _, start in ipairs({'\nrun_id:', '\nuptime_in_seconds:', '\nmaster_replid:', '\nmaster_replid2:'}) do
    local at = string.find(text, start, 1, true)
    if at then lines = lines .. string.match(text, '^\n[^\r\n]*', at) end
  end
  return lines
end

script.mustWrite = true
local info = ARGV[3 * n + 2] and incarnation()
return import('request').each({}, n, function(i) return info and {raise(i), info} or raise(i) end)
