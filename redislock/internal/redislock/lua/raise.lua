-- Lets later tokens begin above one, if the hold is there.
-- KEYS 1 lock, 2 token, 3 by form: the counter (fenced), readHold (read), expiries (shared) or permits
-- ARGV 1 field or permit, 2 form as in renew.lua or "fenced", 3 token, 4 optionally "info"
-- Replies 1, 0 if the hold is not there, or -1 if the token is too large. With "info" it replies {that, the sections
-- server and replication of INFO}, where the text is empty if INFO is refused.
local tokens = import('tokens')
local field, form, to, withInfo = unpack(ARGV)

local function raise()
  local k = {lock = KEYS[1], token = KEYS[2], counter = form == 'fenced' and KEYS[3]}
  if script.index and (form == 'hash' or form == 'shared') then
    import('evicted').restore({lock = k.lock, expiries = KEYS[3]})
  end
  if form == 'shared' and redis.pcall('HEXISTS', k.lock, field) ~= 1 then return 0 end
  if form == 'permits' and not import('keys').free(k.lock) then return 0 end
  if form == 'permits' or form == 'shared' then
    local expiry = import('keys').expiry(KEYS[3], field)
    if not expiry or expiry <= import('now').ms then return 0 end
    if form == 'shared' then tokens.protect(k, to, string.match(redis.call('HGET', k.lock, field), '%d+$')) end
    return tokens.raise(k, to)
  end
  local value = redis.pcall('HGET', k.lock, field)
  if type(value) ~= 'string' or form == 'read' and redis.call('EXISTS', KEYS[3]) == 0 then return 0 end
  return tokens.raise(k, to, tokens.stamped(value))
end

script.mustWrite = true
local result = raise()
if not withInfo then return result end
local server, replication = redis.pcall('INFO', 'server'), redis.pcall('INFO', 'replication')
return {result, type(server) == 'string' and type(replication) == 'string' and server .. replication or ''}
