-- Writes a key, and reads it for some tens of milliseconds.
-- KEYS 1 a key that is not in use; ARGV 1 a value that no other script writes
-- Replies 1 if another script has changed the key meanwhile, and otherwise 0.
redis.call('SET', KEYS[1], ARGV[1], 'PX', '60000')
script.primary = true
local changed = 0
for _ = 1, 30000 do
  if redis.call('GET', KEYS[1]) ~= ARGV[1] then
    changed = 1
    break
  end
end
redis.call('DEL', KEYS[1])
return changed
