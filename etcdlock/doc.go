// Package etcdlock keeps pawl's locks in etcd 3.4 or later. [Open] and [New] return a [Driver] for
// [github.com/pawl-lock/pawl.New]; [Options] configure it.
//
// The keys are those of etcd's package concurrency and of etcdctl lock, so their users and pawl's exclude each other
// and wait in one queue.
//
// # Guarantees
//
// A lock has one holder through leader changes, crashes and restarts, provided that a holder stops at its lease's
// deadline. Every kind of lock is fair: contenders are served by the create revision of their keys. Fencing tokens rise
// with the holds of a name.
//
// Each contender has an etcd lease, so the cluster expires what nobody renews. TTLs are rounded up to whole seconds, and
// are at least two with etcd's default settings. Wall clocks play no part.
//
// # What is not guaranteed
//
// A holder that goes on after its deadline, such as a process that was paused for longer than the TTL, overlaps with the
// next one; only fencing helps. An etcd leader that was paused for longer than a TTL may revoke live leases. Restoring a
// cluster from a backup lowers the fencing tokens, unless the revision is bumped. So does turning on [Options.PeerToken].
package etcdlock
