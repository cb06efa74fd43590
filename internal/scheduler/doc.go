// Package scheduler runs the jobs of a pawl.Client. It sees that client only through [Client], and the locks only
// through [Locks] and [Lease]. Package due decides what a node does. This package reads what those decisions need, and
// applies them.
//
// Each call of Run, RunTick or Try has one struct of the type call, which owns the job's slot and the recorder of its
// history. A tick of Run passes through these files:
//
//	node.go           waits until the tick is due, and retries it while the backend fails
//	admit.go          decides whether it may start, and returns a Turn with both locks
//	admit_locks.go    acquires those locks: the Once of the tick, and the job's mutex
//	turn.go           stores the start of the run, calls the function, and ends the Turn
//	turn_outcome.go   decides what the outcome of the run is
//	turn_record.go    records the tick, so that no node runs it again
//	recorder*.go      write the history
//
// runtick.go and try.go take the place of node.go for callers that have their own scheduler. The other node*.go have
// what a node does at its start and between two ticks, and operator*.go has the actions of an operator. store.go reads
// and writes the entries of a job for all of them.
//
// The packages below this one send no requests: due has the decisions, history the stored formats, plan the times of ticks,
// and jobname the names in the backend.
// docs/internals/job-format.md describes how the stored entries of a job work together.
//
// # Who owns what
//
//	type       lives for                         owns
//	call       one call of Run, RunTick or Try   the rules, the slot and the recorder
//	node       one call of Run                   the latest tick, a cache of the job's entries, and the times of its polls
//	Turn       one run                           the lease of the tick, the lease of the mutex, and the record
//	recorder   its call                          the writes of the history, and an outcome that is not stored yet
//
// One goroutine at a time uses all of these. While the function runs, the Turn and the recorder belong to a goroutine that
// abandons the run if it outlasts its mutex. A late record has its own goroutine, slot and recorder, and can outlast the call.
//
// # Time limits
//
// The time limits in docs/reference/guarantees.md are sums. The end of a run takes up to 3 s each for the history, the
// mutex and the tick, which gives the 9 s of Run. Try adds 2 s each for the tick, the pause and the mutex, which gives
// 15 s. RunTick adds another 15 s for the history.
//
// Storing the start of a run delays the run by at most 3 s, and by at most a tenth of its MaxHold or of the time until its
// deadline. Unless Run is on time, admit also reads the history beside the pause. That takes at most 3 s more, or a tenth
// of the time until the deadline. Two kinds of tick wait until that read succeeds: one that is over an hour old, and one
// that RunTick would skip as superseded.
//
// A function that has not returned when MaxHold lets its mutex expire, or a TTL after any other loss of the mutex, is
// abandoned. Its node then records the tick as failed.
//
// A node waits for the job's mutex only until its tick is superseded. It then records the tick as skipped, unless it has
// taken that tick over. So only the latest tick is queued during a long run, and one handover follows the end of that run.
// Behind a holder, a node waits for at least a second, which bounds the requests of a job with a shorter period. Each node
// of such a job may then have a tick queued.
//
// A node that stops while it acquires the job's mutex removes that request before it releases the tick, and waits at most
// a second for the removal. If the mutex was just granted, the node first waits for its release, as Unlock does.
package scheduler
