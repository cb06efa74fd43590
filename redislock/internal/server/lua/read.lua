-- Reads a key at the primary. A client may send a plain read to a replica.
-- KEYS 1 the key; ARGV 1 a command that takes only a key
return redis.call(ARGV[1], KEYS[1])
