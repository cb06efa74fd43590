// Package redislock keeps pawl's locks on Redis 6.2 or later, or on Valkey: a single server, Sentinel or Cluster.
//
// A [Driver] stores locks in one of three layouts. All processes that lock a name must use the same one:
//
//	redislock.New(client, nil)           pawl's own keys, under "pawl:", so that no lock is a key of the application's
//	redislock.NewRedisson(client, nil)   Redisson's keys: Go and Java exclude each other
//	plain.New(client, nil)               one string key per lock, as in redis-py, redsync, Spring and ShedLock
//
// These take a rueidis client. Package [github.com/pawl-lock/pawl/redislock/goredis] takes one of go-redis, and [Open]
// takes a URL. [Options] apply to all.
//
// # Guarantees
//
//   - A lock has one holder as long as the server keeps its data and its clock, and every holder stops at its lease
//     deadline.
//   - Holds and results outlast eviction under a volatile-* policy. Where the server may evict a result, a Once is
//     refused: see Options.AllowRepeats.
//   - A replica confirms each grant: see Options.Replicas. After a restart that a running client finds to have lost
//     data, nothing is granted for a TTL, and 30 s at most. Calls that may wait so long wait, and others fail at once.
//     Both need the command INFO.
//   - Fencing tokens rise. The first of a grant is above the last one of the name, and not below the server's clock in
//     microseconds. So they rise across release, expiry, force-release and FLUSHALL, and for a day across a clock that
//     is set back. Options.Fenced is the exception: its tokens are Redisson's counter, which starts again at 1 if the
//     server loses it.
//   - A release that returned nil has freed the name and notified the next waiter, in one step.
//   - A request whose connection was closed is sent again at once. A request that is applied twice is one hold, and a
//     copy that arrives late gets nothing.
//   - Waiters acquire in the order of their arrival. A released lock is reserved for the first waiter for 30 ms (1 s for
//     fair locks and elections) plus twice its round-trip time; one whose process is gone is skipped. A waiting writer
//     stops later readers, and a request for many permits is not starved by those for few.
//   - A holder is notified when another process releases its hold.
//   - A read-only replica, such as a primary that was demoted, gives no result, not even for Inspect or List. For a user
//     who may only read, it cannot be recognized.
//   - Requests that wait for a connection are sent in this order: renewals, releases, acquisitions.
//   - What no retry can fix, such as a wrong password or a closed client, is [driver.ErrDenied] or [driver.ErrInvalid]
//     at once.
//
// # Non-guarantees
//
//   - A server that loses writes (a crash without appendfsync always, a failover to a replica that lags, FLUSHALL,
//     eviction under an allkeys-* policy) may grant a name to two holders. Check the fencing token at the resource.
//   - After a manual SENTINEL FAILOVER, two primaries grant locks for some seconds. docs/operations/redis.md has a safe procedure,
//     and the options with which a client leaves a silent Sentinel.
//   - A server clock that jumps ahead ends holds early. A failover to a server whose clock is behind may repeat tokens.
//
// # Shared with Redisson
//
// [NewRedisson] keeps a mutex as an RLock (with Options.Fenced, an RFencedLock), a fair mutex as an RFairLock, a
// read-write lock as an RReadWriteLock, and a semaphore as an RPermitExpirableSemaphore, of Redisson 3.x and 4.x. Each
// side sees the other's holders, waits for them, and is notified of their releases. Elections and onces are those of
// [New].
//
//   - Redisson does not know pawl's queue. When its clients wait, pawl's let them go first for 5 ms at each release.
//   - Redisson's holds have no pawl token, unless both sides use its counter (Options.Fenced).
//   - For the prefix of a NameMapper use Options.Prefix, and not a hook of the client. Behind a hook, the sides exclude
//     each other, but share neither the fair queue, nor the set of permits, nor that counter.
//   - Up to 4.8, Redisson's renewal of a read lock sets the lock's TTL to its lockWatchdogTimeout. So a read lease is granted
//     for at most 30 s, the default, at a time. If you have lowered that setting, use no longer TTL for pawl's readers.
//   - Redisson expires permits by the clock of its JVM. Keep that within a third of the TTL of the server's.
//   - A semaphore that pawl creates stays, like Redisson's. Any key with an integer counts as a semaphore, and
//     keeps its limit unless it has pawl's marker. To change the limit of a semaphore without one, as after an
//     eviction of the marker, resize it while it is in use, or delete it while it is not.
//   - Use a name as the same kind on both sides. pawl refuses another kind, and Redisson does not always. A waiter is not
//     notified by a holder of another kind, and may wait for up to a TTL longer.
//   - A hold has at most 256 permits.
//   - Fair locks and semaphores whose name is wholly in braces are not shared: Redisson cannot tell "{x}" from "x".
//
// # Privileges
//
// This ACL is enough for every kind of lock. With Options.Prefix, allow its keys instead of ~pawl:*.
//
//	ACL SETUSER pawl on >… ~pawl:* resetchannels &pawl:* -@all +hello +ping +evalsha +eval +get +set +scan +subscribe
//	  +time +info +exists +type +del +pexpire +pttl +publish +pubsub|numsub +wait +hset +hget +hmget +hdel +hlen
//	  +hkeys +hexists +hgetall +hincrby +zadd +zrem +zscore +zrank +zrange +zcard +zrangebyscore +zremrangebyscore
//
// And besides:
//
//	behind Sentinels        +role
//	in a cluster            +asking +cluster|slots +cluster|shards +command +readonly
//	in database 1 and on    +select
//	for NewRedisson         ~* &redisson_* +incr +incrby +decrby +lindex +llen +lpop +lpos +lrange +lrem +rpush +zcount +persist
//	NewRedisson with shards +spublish +ssubscribe +pubsub|shardnumsub
//
// Without pub/sub, the commands with "subscribe" and "publish" and the channels can be left out: waiters then poll, and
// Driver.Deaf says why.
//
// docs/internals/redis.md describes the keys and the request path.
package redislock
