// Package pawlotel records OpenTelemetry metrics and traces for locks: wait and hold times, current waiters, and lost
// leases. [Observe] turns it on for a client and everything derived from it:
//
//	locks := pawlotel.Observe(pawl.New(driver), nil)
//
// It covers mutexes, read-write locks, semaphores, elections, Once, Schedule, each lock of an All, and the writes that
// the guards of package fence reject.
//
// # Metrics
//
// Each has the attributes pawl.lock.mode ("exclusive", "read", "permits", …) and, if Options.Group of package pawl is
// set, pawl.lock.group. Lock names are never attributes: they have high cardinality and may contain personal data.
//
//	pawl.lock.acquire.duration  histogram, s  time in Lock or TryLock, by pawl.lock.outcome
//	pawl.lock.hold.duration     histogram, s  time a lease was held, by pawl.lock.outcome
//	pawl.lock.renew.duration    histogram, s  time of a renewal, by pawl.lock.outcome: ok or error
//	pawl.lock.waiting           up-down       current waiters
//	pawl.lock.waiter.age        gauge, s      age of the oldest waiter
//	pawl.lock.active            up-down       current leases
//	pawl.lock.active.age        gauge, s      age of the oldest lease
//	pawl.lock.blocked.age       gauge, s      how long one hold has been turning callers away
//	pawl.job.run.age            gauge, s      age of the oldest run of Schedule.Run, while there is one
//	pawl.lock.losses            counter       lost leases, by pawl.lock.loss.reason: expired, revoked, max hold, closing
//	pawl.lock.unknowns          counter       unknown outcomes, by pawl.lock.request: lock or unlock
//	pawl.lock.backend.failures  counter       failures of the backend, by pawl.lock.request: lock or renew
//	pawl.lock.notices           counter       conditions that need attention, by pawl.lock.notice: job failed, …
//	pawl.fence.rejections       counter       writes rejected for a stale token
//
// The outcomes of a wait are acquired, re-entered, done (a Once found its result), held (a TryLock found it taken),
// timeout, canceled, error, and unknown (the backend may or may not have granted it). Those of a hold are released,
// lost, and unknown (the backend did not confirm the release). The outcomes error, unknown and lost also set
// error.type, to _OTHER, unknown and lost. A wait that ends because the backend is unavailable is an error or unknown,
// even if the caller's deadline has passed, so timeout means contention.
//
// pawl.lock.blocked.age runs from the first to the latest of three or more calls that one hold has refused. It ends when
// this client acquires the lock, when refusals have named only other holds for 30 s, or five minutes after the last
// refusal. A refusal names only one hold of a semaphore or of several readers, so the age can begin late. With dozens
// of holds and few calls, it may never begin. Leaders, schedules and minimum holds do not count.
//
// The idle nodes of a Schedule are not counted as waiters. The history of jobs is in the backend, and package admin
// exports it.
//
// docs/operations/monitoring.md has a Grafana dashboard and alert rules.
//
// # Traces
//
// A call of Lock is a span "lock", and its lease a span "hold". Both are children of the caller's span. Spans of the
// backend's client library are children of "lock", or of "hold" for the release, unless the request is batched.
package pawlotel
