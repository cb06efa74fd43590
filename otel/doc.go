// Package pawlotel tells OpenTelemetry what happens to locks: how long callers wait, how long they hold, who waits now,
// what was lost and why. One line turns it on for a client, and for all that is made from it:
//
//	locks := pawlotel.Observe(pawl.New(driver), nil)
//
// It covers every lock: mutexes, readers and writers, semaphores, elections, Once, Schedule, each lock of an All, and
// the late writes that the guards of package fence refuse.
//
// # Metrics
//
// Each has the attributes pawl.lock.mode ("exclusive", "read", "permits", …) and, if there is one, pawl.lock.group,
// which is Options.Group of package pawl. The name of a lock is never an attribute: names are many, and some are
// people's.
//
//	pawl.lock.acquire.duration  histogram, s    how long a Lock or TryLock took; outcome
//	pawl.lock.hold.duration     histogram, s    how long a lease was held; outcome
//	pawl.lock.renew.duration    histogram, s    the store's answer to a renewal; outcome is ok or error
//	pawl.lock.waiter.count      up-down         who waits now
//	pawl.lock.waiter.age        gauge, s        how long the one who waits longest has waited
//	pawl.lock.active            up-down         leases that are held now
//	pawl.lock.active.age        gauge, s        how long the oldest of them is held: what hangs shows here first
//	pawl.lock.losses            counter         leases that were lost; reason is expired, revoked, max hold or closing
//	pawl.lock.unknowns          counter         requests whose outcome is not known; request is lock or unlock
//	pawl.lock.notices           counter         what somebody should mend; notice is job failed, overrun, …
//	pawl.fence.rejections       counter         late writes that a resource refused
//
// The outcomes of a wait are acquired, re-entered, done (a Once found its result), held (a TryLock found it taken),
// timeout, canceled, error, and unknown: the store did not answer, and may have given the lock or not. Those of a hold
// are released, lost, and unknown: the store did not confirm the Unlock.
//
// docs/operations.md has the queries, a dashboard for Grafana and the alerts.
//
// # Traces
//
// A Lock is a span "lock", and the lease that it got a span "hold"; both are children of the caller's. What the client
// library of the store traces itself is a child of "lock", or of "hold" for the Unlock, as long as the request serves
// one caller.
package pawlotel
