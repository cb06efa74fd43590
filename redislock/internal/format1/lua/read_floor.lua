-- Reads a token key of format 1.
-- KEYS 1 the key
-- Replies {its text or "", ms left as PTTL has it, the server's clock in µs}.
local text = redis.pcall('GET', KEYS[1])
return {type(text) == 'string' and text or '', redis.call('PTTL', KEYS[1]), decimal(import('now').us)}
