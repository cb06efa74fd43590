-- Looks for use of format 1 since the last migration. It writes nothing.
-- KEYS 1 a key of the current format in the slot of the name
-- ARGV 1 pawl_clock: ("" in a cluster), 2 the key "migrated", then of the name: 3 pawl_token:, 4 pawl_lock:,
--      5 pawl_permits:, 6 the lock
-- Replies "denied", "used", the ID of a holder that may be of format 1, or "".
--
-- The keys of format 1 are not declared. The user may lack the privilege to read them, and a proxy or a cluster would
-- refuse them in one request with the name. What this server does not have or does not allow is not seen.
local clock, marker, token, lock, permits, main = unpack(ARGV)

local function allowed(key) -- Redis 7 can tell without recording a violation
  return not redis.acl_check_cmd or redis.acl_check_cmd('GET', key)
end

local function get(key) return key ~= '' and allowed(key) and redis.pcall('GET', key) end

if not allowed(token) then return 'denied' end
local text = get(token)
if type(text) == 'table' and string.find(text.err, 'access', 1, true) and not script.sharded then return 'denied' end
if type(text) == 'string' and string.sub(text, -1) ~= '+' then return 'used' end
text = get(clock)
if type(text) == 'string' and text ~= get(marker) then return 'used' end

-- Tokens are kept for a day, and a hold can be older.
local oldholds = import('oldholds')
for _, source in ipairs({{oldholds.hash, lock}, {oldholds.permits, permits}, {oldholds.hash, main}}) do
  local ok, holds = allowed(source[2]), nil
  if ok then ok, holds = pcall(source[1], source[2]) end
  for _, hold in ipairs(ok and holds or {}) do
    if hold[1] == 'held' then return hold[3] end
  end
end
return ''
