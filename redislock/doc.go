// Package redislock keeps pawl's locks on a Redis or Valkey server.
//
// There are three layouts, and a name must be used in one of them only:
//
//	redislock.New(client, nil)           pawl's own names, behind "pawl:": no lock is ever a key of the application's
//	redislock.NewRedisson(client, nil)   Redisson's names and layout: Go and Java exclude each other
//	plain.New(client, nil)               one string key each, as redis-py, redsync, Spring and ShedLock have it
//
// Open does the same for a URL, whose parameter layout is pawl, redisson or plain; package goredis for a client of
// go-redis.
//
// # Guarantees
//
//   - Exclusion holds as long as the server keeps its data and its clock, and every holder stops at its trust deadline:
//     holds live by TTL, counted by the server from a moment after Grant.Sent.
//   - Tokens rise: the first of a grant is above the last one given out for the name and not below the server's clock
//     in microseconds. So they rise over release, expiry, steal and FLUSHALL, and over a step back of the clock for a
//     day.
//   - A release that returned nil has freed the name and called the next one in line, in one step. A hold that ended is
//     never revived.
//   - A request whose connection was closed, by a restart or an idle time-out, is sent again at once. What may have
//     been carried out twice is one hold, and a copy that arrives late gets nothing.
//   - Waiting costs nothing but one look in ten seconds. A lost message or subscription costs at most that.
//   - Waiters get in by arrival. The next one has 30 ms to come, one that keeps its order (fair locks, elections) a
//     second, and one whose process is gone none; then the one behind it may. A waiting writer stops later readers, and
//     a request for many permits is not starved by those for few. A hold of any number of permits costs the server the
//     same.
//   - A holder is told at once when another process ends its hold, and when others wait for a mutex that it keeps for
//     its own process (pawl's hand-off, Linger).
//
// # Non-guarantees
//
//   - A server that loses writes (a crash without appendfsync always, a fail-over to a replica that lags, FLUSHALL,
//     eviction) may give a name to two holders. Use the token at the resource. maxmemory-policy must be noeviction.
//   - A step of the server's clock by more than a TTL ends holds early. A fail-over and a step back at once may repeat
//     tokens.
//
// # Shared with Redisson
//
// NewRedisson keeps a mutex as an RLock (or, with Options.Fenced, an RFencedLock), a fair mutex as an RFairLock, a
// read-write lock as an RReadWriteLock, and a semaphore as an RPermitExpirableSemaphore, of Redisson 3.x and 4.x. Each
// side sees the other's holders, waits for them, and is woken by their releases. Elections and onces are those of New.
//
//   - Redisson's clients do not know pawl's line, and take a lock that they find free. When some wait, pawl's stand
//     back for 5 ms at each release; of a semaphore, if all permits were taken.
//   - Holds of Redisson's have no pawl token, and are outside the order, unless both sides use its counter (Fenced).
//   - Redisson's renewal of a read lock may shorten the TTL that it shares with longer holds.
//   - The same name must be used as the same kind on both sides. pawl refuses another kind, Redisson does not always.
//   - Its layout keeps an entry for each permit, so one hold has at most 256 of them here.
//   - Redisson cannot tell the fair queue and the permits of "{x}" from those of "x"; pawl can, so it shares fair locks
//     and semaphores with Redisson under no name that is wholly in braces.
//
// # Keys
//
// In pawl's own layout a lock called N is the hash pawl:{N}; Options.Prefix stands for "pawl:" in all of these.
//
//	pawl:{N}           hash     who holds it, with the token of each; the kind and the limit of what is shared
//	pawl:{N}:holds     zset     until when those who share it hold it
//	pawl:{N}:line      zset     waiting places by arrival
//	pawl:{N}:due       zset     until when each counts as alive; requests that were given up and may still arrive
//	pawl:{N}:token     string   last token reserved; kept for a day past it
//	pawl:clock         string   highest token of all names; likewise
//	pawl:client:<uuid> string   who that client is, in JSON
//
// When all locks are free and the clients closed, pawl:clock is left for a day; with it pawl:{N}:token of a name whose
// numbers ran ahead of it (a hand-off within a process, a quorum), and in a cluster of every name; and for a TTL and 10
// s a note of each request whose answer was lost. A client that did not close leaves its own key for 15 minutes.
//
// Redisson's locks have its keys, and for pawl's line, deadlines and tokens those above with pawl:java:{N} for
// pawl:{N}. A semaphore that pawl made there is kept for a day after its last use, one that Redisson made for ever.
//
// # Sentinel and Cluster
//
// Over Sentinels, connections are dropped as soon as the Sentinels name another primary. A fail-over keeps what the new
// primary has got; a lock that it has not got is lost, and may be given to another while the first holder still trusts
// it. Then the second token is larger, as long as the servers' clocks agree, and a resource that checks tokens is safe.
//
// In a cluster all keys of a name are in one slot. A name that gives none, such as one that begins with "}", is
// ErrInvalid. MOVED and ASK are followed, and TRYAGAIN is for as long as a request may take (a TTL, 5 s at most). A
// script cannot see whether a process listens at another node. So a waiting place whose process is gone costs 30 ms
// each time, and a writer that died while it waited stops new readers for its TTL (3 s at least, 30 s at most).
//
// # The server
//
// Redis 6.2 or later, or Valkey; RESP2 or RESP3. A server that allows no pub/sub is used in a slower way, of which
// Driver.Deaf tells. An ACL that is enough for every kind:
//
//	ACL SETUSER pawl on >… ~pawl:* &pawl:* -@all +hello +ping +evalsha +eval +get +set +scan +subscribe +unsubscribe
//	  +time +info +exists +type +del +pexpire +pttl +publish +pubsub|numsub +hset +hget +hmget +hdel +hlen +hkeys
//	  +hexists +hgetall +hincrby +zadd +zrem +zscore +zrank +zrange +zcard +zrangebyscore +zremrangebyscore
//
// And besides:
//
//	behind Sentinels       +role
//	in a cluster           +asking +cluster|slots +cluster|shards
//	with Options.Replicas  +wait
//	in database 1 and on   +select
//	for NewRedisson        ~* &redisson_* +incr +incrby +decrby +lindex +llen +lpop +lpos +lrange +lrem +rpush +zcount
//
// Without pub/sub the commands with "subscribe" and "publish" and the channels can be left out.
package redislock
