package workload

import "time"

// The documented time limits of calls.
const (
	tryLockLimit = 2 * time.Second
	unlockLimit  = 3 * time.Second
	closeLimit   = 6 * time.Second  // after the last lease. It includes two seconds for closing the driver
	historyLimit = 3 * time.Second  // for storing the outcome of a job
	runTickLimit = 15 * time.Second // what RunTick may take beyond its wait and a Try, for reading the history
	allTries     = 2                // TryLock of All starts again once if a lease has ended meanwhile
)

// checkTimeLimits: calls return in time, whatever the backend does.
func checkTimeLimits(a *analysis) {
	for _, c := range a.Calls {
		if c.tries() {
			a.checkTry(c)
		} else if c.Step.Wait > 0 {
			a.checkWait(c)
		}
		a.checkReturn(c)
	}
	for _, l := range a.Leases {
		a.limit(l, "Unlock", l.Unlocked-l.Unlocking, unlockLimit)
		if l.releasesInBackground() {
			a.limit(l, "Unlock with AsyncUnlock", l.Unlocked-l.Unlocking, 0)
		}
	}
	for _, p := range a.Processes {
		a.limit(p, "Close", p.Exited-p.Exiting, a.closeWait(p)+closeLimit)
	}
}

// releasesInBackground reports whether AsyncUnlock is sure to apply to l. No program has enough callers to reach its bound.
func (l *Lease) releasesInBackground() bool {
	step := l.Call.Step
	return step.AsyncUnlock && step.MinHold == 0 && l.Kind != Leader && l.Root == l && l.UnlockErr == nil
}

// closeWait returns how long the Close of p may wait for leases: for each call until it ends, and at most for its TTL.
func (a *analysis) closeWait(p *Process) time.Duration {
	var wait time.Duration
	for _, c := range a.Calls {
		ttl := c.Step.ttl()
		if len(c.Outer) > 0 || c.Attaches != nil { // it may use the hold of another call
			ttl = a.maxTTL
		}
		if c.Process == p && c.Step.Do != "close" {
			wait = max(wait, min(c.Ended-p.Exiting, ttl))
		}
	}
	return wait
}

func (a *analysis) limit(who any, what string, took, limit time.Duration) {
	if took > limit+a.Traits.Slack {
		a.failf("%v: %s took %v, and may take %v", who, what, took, limit)
	}
}

// checkTry checks how long a call that does not wait has taken to get its first lease, or to fail.
func (a *analysis) checkTry(c *Call) {
	limit := c.forEachLock(tryLockLimit)
	switch c.Step.Do {
	case "all":
		limit = allTries * (limit + c.rollbackLimit())
	case "turn": // the tick, the pause and the mutex
		limit = 3*tryLockLimit + c.rollbackLimit()
		if c.byRunTick() {
			limit += c.Step.Wait.Std() + runTickLimit
		}
	}
	a.limit(c, "TryLock", c.Answered-c.Began, limit)
}

// checkWait checks that Options.Wait has ended the first wait of c. Endless operations wait again.
func (a *analysis) checkWait(c *Call) {
	op := operationNamed(c.Step.Do)
	if !op.acquires || op.endless || c.Attaches != nil {
		return
	}
	limit := c.Step.Wait.Std() + c.rollbackLimit()
	if c.Step.Do == "striped" { // it first tries each segment
		limit += c.forEachLock(tryLockLimit)
	}
	a.limit(c, "Lock with Options.Wait", c.Answered-c.Began, limit)
}

// checkReturn checks how long c has taken after its context and its work had ended.
func (a *analysis) checkReturn(c *Call) {
	if c.Cancelled == 0 || c.Step.Do == "close" {
		return
	}
	a.limit(c, "returning after the end of the context", c.Answered-c.Cancelled, c.rollbackLimit())
	if len(c.Leases) == 0 || c.Step.Detach { // A call that detaches includes the work of the next holder.
		return
	}
	last := c.Leases[len(c.Leases)-1]
	limit := max(unlockLimit, c.rollbackLimit())
	a.limit(c, "returning after the end of the context and of the work", c.Ended-max(c.Cancelled, last.Done), limit)
}

// rollbackLimit returns how long c may take to release what it has acquired, if it fails halfway.
func (c *Call) rollbackLimit() time.Duration {
	switch c.Step.Do {
	case "all":
		return c.forEachLock(unlockLimit)
	case "schedule", "turn":
		return historyLimit + 2*unlockLimit
	}
	return 0
}

func (c *Call) forEachLock(limit time.Duration) time.Duration {
	return time.Duration(len(merge(c.Step.Locks))) * limit
}
