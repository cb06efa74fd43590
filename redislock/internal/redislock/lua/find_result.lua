-- Reads the result of a once, to learn whether it needs a backup. It writes nothing.
-- KEYS 1 the lock; ARGV 1 optionally "length", to get only that of the result
-- Replies {"unsaved", result, when it expires}, {"saved"}, or {} if the lock has no result.
local lock = KEYS[1]
local fields, left = redis.pcall('HMGET', lock, 'kind', 'done'), redis.call('PTTL', lock)
if not script.index or fields[1] ~= 'once' or not fields[2] or left <= 0 then return {} end

if import('evicted').isSaved(lock, fields[2]) then return {'saved'} end
return {'unsaved', ARGV[1] == 'length' and #fields[2] or fields[2], decimal(import('now').ms + left)}
