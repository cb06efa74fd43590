-- Reads a lock of format 1.
-- KEYS 1 a hash; or 1 pawl_permits:, 2 the number of free permits, 3 the set of all permits
-- Replies {the type of the first key, the holds of oldholds.lua, the limit of a semaphore}.
local oldholds, keyType = import('oldholds'), redis.call('TYPE', KEYS[1]).ok
if #KEYS == 1 then return {keyType, oldholds.hash(KEYS[1])} end
if keyType ~= 'zset' then return {keyType, {}} end
local free, used = redis.pcall('GET', KEYS[2]), redis.pcall('ZCARD', KEYS[3])
free, used = type(free) == 'string' and tonumber(free) or 0, type(used) == 'number' and used or 0
return {keyType, oldholds.permits(KEYS[1]), free + used}
