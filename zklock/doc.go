// Package zklock keeps pawl's locks in ZooKeeper 3.5 or later. [Open] returns a [Driver] for
// [github.com/pawl-lock/pawl.New]; [Options] configure it.
//
// The nodes are those of Apache Curator's recipes, so a Curator client on the same path contends for the same lock:
//
//	InterProcessMutex          Exclusive and Fair (the same here: all waiters are served in order of arrival)
//	InterProcessReadWriteLock  Read and Write
//	InterProcessSemaphoreV2    Permits
//	LeaderLatch                Leader
//
// Once has no counterpart. Its result is a persistent node, which outlives the process that wrote it.
//
// A name is one path element below a root: the lock "stock:1001" of zookeeper://host/locks is Curator's path
// /locks/stock:1001. Bytes that a path cannot contain are percent-encoded, as are "/" and "%".
//
// # Guarantees
//
// A lock has one holder through any loss, delay or restart of servers, clients and connections, provided that a holder
// stops at its lease's deadline. That deadline is at most two thirds of the session timeout after the last write that
// the leader applied for the session, so it passes before the ensemble can expire the session.
//
// A hold is an ephemeral node. The holds of a process that died end with its session, after the session timeout,
// whatever their TTL. A living process that does not renew a hold loses it after its TTL: the driver deletes the node.
// A minimum hold lasts for its whole time, also if its process exits.
//
// # What is not guaranteed
//
// Curator and kazoo holders have no deadline and may go on working after their session has expired; only fencing helps.
// A semaphore's limit binds pawl's clients; each Curator client has its own. pawl waits for kazoo's Lock, but that does
// not see pawl or Curator unless it is configured to. Neither deletes a long minimum hold whose process has exited:
// they wait until a client of pawl does. Restoring an ensemble from a backup lowers the fencing tokens, and so does turning on
// [Options.PeerToken].
package zklock
