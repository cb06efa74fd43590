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
package scheduler
