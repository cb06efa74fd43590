// Package fence protects a resource from stale lock holders by checking their fencing tokens.
//
// A lock alone cannot do that. A holder can be paused (by garbage collection, a hypervisor, a slow network) until its
// lease has expired and another holder has done its work, and then send a late write. To let the resource reject that
// write, every holder presents its fencing token, which is larger for each later holder. The resource stores the
// largest token that it has seen, which is called its high-water mark. To claim a resource is to check a token against
// the high-water mark and raise the mark to that token.
//
// [Do] does all of this for work in a SQL database: it acquires one lock or several, claims their resources in a
// transaction, runs the work and commits both together. The other guards are [Table] for a SQL transaction of your own, [Gate] inside a
// process, [Transport] and [Handler] between an HTTP client and server, and package redislock/redisfence for Redis.
// Package guardtest is the conformance suite for all of them and for guards of your own.
//
// # Claim before the first read
//
// Claim before reading anything, and again in every later transaction or critical section under the same lease. A
// check at the write alone is not enough:
//
//	A reads 1 left        A is paused, its lease expires
//	                      B acquires the lock, reads 1 left
//	A writes 0 (token 1)  accepted, since no larger token has been presented yet
//	                      B writes 0 (token 2): sold twice
//
// If B claims before it reads, A's write is rejected. If A's write comes before B's claim, B reads 0.
//
// # Exclusive and shared claims
//
// Claim is for writers, under an exclusive lock. ClaimShared is for readers under a read lock who need to be sure that
// no late write changes what they read. After a shared claim, writers with a smaller token than the reader's are
// rejected. A shared claim is rejected if its token is smaller than that of an earlier exclusive claim. An exclusive
// claim is rejected if its token is smaller than that of any earlier claim, shared or exclusive.
//
// A guard stores the token together with the ID of the hold that presented it. That hold may claim any number of
// times. The same token from another hold is rejected, because it means that the backend has lost data.
//
// # Recovering from a wrong high-water mark
//
// A guard that has seen a token which was never issued rejects the real holders. Never lower or delete a high-water
// mark: a paused holder's late write would be accepted. Raise the lock's tokens above it instead, with the command
// "pawl raise NAME TOKEN".
//
// # What is not guaranteed
//
// The tokens of a semaphore are not ordered and must not be used to claim. A writer that does not claim (another
// program, a lock without tokens) is not fenced. A successful claim does not prove that the lock is still held, only
// that no newer holder has claimed.
//
// The idea is from Kleppmann, "How to do distributed locking" (2016), with the check moved from the write to the first
// access.
package fence
