-- Reads the result of a once.
-- KEYS 1 the lock
-- Replies {result, ms left, when it expires}, or {}.
return {import('result').read(KEYS[1])}
