package workload

import (
	"context"
	"errors"
	"slices"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// checkErrors: each error matches a documented one, whose reason has occurred.
func checkErrors(a *analysis) {
	for _, c := range a.Calls {
		if c.Err == nil || c.Process.Exit == Crashed || !operationNamed(c.Step.Do).acquires {
			continue
		}
		if problem := a.judge(c); problem != "" {
			a.failf("%v: %q, but %s", c, c.Err, problem)
		}
	}
	for _, l := range a.Leases {
		if l.Lost != "" && l.Unlocked != 0 && !l.Detached && !errors.Is(l.UnlockErr, pawl.ErrLost) {
			a.failf("%v was lost, but Unlock returned %v", l, l.UnlockErr)
		}
		if problem := a.judgeUnlock(l); problem != "" {
			a.failf("%v: Unlock returned %q, but %s", l, l.UnlockErr, problem)
		}
	}
}

// judge returns what is wrong with the error of c, or "".
func (a *analysis) judge(c *Call) string {
	err, during := c.Err, span{c.Began, c.Ended}
	mixed := slices.ContainsFunc(c.Step.Locks, func(l Lock) bool { return a.mixed(l.Name) })
	switch {
	case c.Cancelled != 0: // the error may match any cause
		if errors.Is(err, pawl.ErrUnavailable) && c.Deadline && a.turnedAway(c) {
			return "the backend responds"
		}
	case errors.Is(err, errWork), len(c.Leases) > 0 && driverkit.IsAny(err, pawl.ErrLost, pawl.ErrNotHeld):
	case errors.Is(err, pawl.ErrHeld):
		if errors.Is(err, pawl.ErrUnavailable) {
			return "no error may match both ErrHeld and ErrUnavailable"
		}
	case errors.Is(err, pawl.ErrDenied):
		if !slices.ContainsFunc(a.of(Denied), func(d *Disturbance) bool { return d.From < c.Ended }) {
			return "no privilege was missing"
		}
	case errors.Is(err, pawl.ErrClosed):
		if c.Process.Exit == "" || c.Process.Exiting > c.Ended {
			return "the client is open"
		}
	case errors.Is(err, pawl.ErrMismatch):
		if !mixed && len(c.Outer) == 0 && len(a.damages) == 0 {
			return "all callers use the same kind and limit"
		}
	case errors.Is(err, pawl.ErrInvalid):
		setupLost := a.Traits.NeedsSetup && len(a.of(DataLost)) > 0
		if len(c.Outer) == 0 && c.Step.Do != "all" && !setupLost {
			return "the call is valid"
		}
	case errors.Is(err, pawl.ErrNotHeld) && c.Attaches != nil:
		if c.Ended-c.Attaches.Done < c.Attaches.TimeLeft && a.undisturbed(c.Attaches.Name) {
			return "the hold has not expired"
		}
	case errors.Is(err, pawl.ErrUnavailable) && c.Step.Do == "all" && (c.Step.MaxHold > 0 || c.Step.NoKeepalive):
		// Its first lease has ended before it had the last one.
	case errors.Is(err, pawl.ErrUnavailable) && c.Step.Do == "turn" && c.Step.Callback && c.Step.MaxHold > 0:
		// The job's mutex was lost before Turn.Run could call its function.
	case errors.Is(err, context.DeadlineExceeded) && c.Step.Wait > 0:
	case driverkit.IsAny(err, pawl.ErrUnavailable, pawl.ErrUnknown):
		crowded := slices.ContainsFunc(c.Step.Locks, func(l Lock) bool {
			return a.crowded(l.Name, during) || a.besideShortTTLs(l.Name, during)
		})
		if a.calm(c, during) && !crowded && c.Process.Exit == "" && c.Step.ttl() >= a.Traits.SafeTTL {
			return "nothing is wrong"
		}
		if a.survivable() && c.Step.Do == "lock" && c.Step.Locks[0].Kind != Permits && !mixed && c.Attaches == nil {
			return "only one server has faults"
		}
	default:
		return "it matches no documented error"
	}
	return ""
}

// judgeUnlock returns what is wrong with the error of an Unlock, or "". checkLosses judges losses.
func (a *analysis) judgeUnlock(l *Lease) string {
	switch err := l.UnlockErr; {
	case err == nil, errors.Is(err, pawl.ErrLost), l.Call.Process.Exit != "":
	case errors.Is(err, pawl.ErrNotHeld):
		if !l.Detached && len(l.Call.Outer) == 0 {
			return "it was not unlocked before"
		}
	case errors.Is(err, pawl.ErrUnknown):
		hasTime := l.TimeLeft > a.patience() && l.Call.Step.ttl() >= a.Traits.SafeTTL
		if hasTime && a.undisturbed(l.Name) && !a.crowded(l.Name, span{l.Done, l.Unlocked}) {
			return "nothing is wrong"
		}
	default:
		return "it matches no documented error"
	}
	return ""
}

// turnedAway reports whether c has waited long enough for one lock of a healthy backend to learn that it is busy.
func (a *analysis) turnedAway(c *Call) bool {
	if c.Step.Do != "lock" || len(c.Leases) > 0 {
		return false
	}
	lock, wait := c.Step.Locks[0], span{c.Began, c.Ended}
	// Each ordered waiter sends its own requests. A crowd of them overloads the backend for the other kinds too.
	behindOrdered := a.mixed(lock.Name) && a.hasOrderedCall(lock.Name, wait) && a.crowded(lock.Name, wait)
	return wait.length() >= a.patience() && a.calm(c, wait) && !lock.Kind.ordered() && !behindOrdered
}

// hasOrderedCall reports whether a call during s waits for name in strict order.
func (a *analysis) hasOrderedCall(name string, s span) bool {
	ordered := func(l Lock) bool { return l.Name == name && l.Kind.ordered() }
	return slices.ContainsFunc(a.calls[name], func(c *Call) bool {
		return s.overlaps(span{c.Began, c.Ended}) && slices.ContainsFunc(c.Step.Locks, ordered)
	})
}

// undisturbed reports whether the program had no outage, and nothing that could end a hold of name.
func (a *analysis) undisturbed(name string) bool {
	return len(a.outages) == 0 && !a.damaged(name, span{0, forever})
}

// checkLosses: a lease is lost only for a reason that has occurred.
func checkLosses(a *analysis) {
	for _, l := range a.Leases {
		reason := l.Lost
		if reason == "" && reasonOf(l.UnlockErr) == pawl.Revoked && l.Unlocked-l.Done < l.TimeLeft {
			reason = pawl.Revoked
		}
		if reason != pawl.Revoked && reason != pawl.Expired || l.Call.Process.Exit == Crashed {
			continue
		}
		root := l.Root.Call
		held := span{a.requested(l), max(l.Done, l.Unlocked)}
		switch {
		case a.damaged(l.Name, held), root.Attaches != nil:
		case reason == pawl.Expired && (root.Step.NoKeepalive || root.Step.ttl() < a.Traits.SafeTTL):
		case reason == pawl.Expired && a.besideShortTTLs(l.Name, held):
		case a.survivable() && l.Kind != Permits && !a.contested(l):
			a.failf("%v is lost (%s), but at most one server has faults", l, reason)
		case reason == pawl.Revoked && !(a.Traits.Quorum && a.outages.overlaps(held)):
			a.failf("%v is revoked, but nothing has ended its hold", l)
		case !a.outages.overlaps(span{held.from - recoveryTime, held.to}):
			a.failf("%v is lost (%s), but nothing is wrong", l, reason)
		}
	}
}

// contested reports whether another call can have had votes of a quorum when the hold of l was requested. That hold may
// have a bare majority, which does not survive the failure of one of its members.
func (a *analysis) contested(l *Lease) bool {
	request := span{a.requested(l) - a.roundTrips(4), l.Granted}
	return slices.ContainsFunc(a.calls[l.Name], func(c *Call) bool {
		return c != l.Call && request.overlaps(span{c.Began, c.Ended})
	})
}

// checkBusy: ErrHeld needs another caller that had the lock, or could have had it. Of simultaneous TryLock calls for a
// free name, one therefore succeeds.
func checkBusy(a *analysis) {
	for _, c := range a.Calls {
		if !errors.Is(c.Err, pawl.ErrHeld) || c.Cancelled != 0 || len(c.Outer) > 0 || c.Process.Exit == Crashed {
			continue
		}
		if c.Step.Do == "delete-job" { // its ErrHeld says that the history has changed
			continue
		}
		during := span{c.Began - a.roundTrips(10) - a.Traits.Poll, c.Ended + a.roundTrips(10)}
		if c.Step.Do == "turn" { // the tick may have been run at any time since it was due
			during.from -= a.Program.Period.Std()
			if a.mayBePaused(during) || c.wasSuperseded() {
				continue
			}
		}
		if a.calm(c, during) && !a.obstructed(c, during) && !a.timedOutBesideGrant(c) {
			a.failf("%v: %q, but nobody else had the lock", c, c.Err)
		}
	}
}

// checkOwnRelease: a client is not refused because of a lease that it has unlocked, even with AsyncUnlock. checkBusy
// would miss that, since it accepts any recent holder as a reason.
func checkOwnRelease(a *analysis) {
	for _, c := range a.Calls {
		refused := c.foundBusy() || errors.Is(c.Err, pawl.ErrMismatch) && c.Cancelled == 0
		if !refused || c.Step.Do != "lock" || c.Attaches != nil || len(c.Outer) > 0 || c.Process.Exit == Crashed {
			continue
		}
		during := span{c.Began - a.roundTrips(10) - a.Traits.Poll, c.Ended + a.roundTrips(10)}
		mayRefuse := func(other *Call) bool {
			unlockedBefore := other.Process == c.Process && other.Step.Do == "lock" && other.Err == nil && other.Ended < c.Began
			return other != c && during.overlaps(span{other.Began, other.Ended}) && !unlockedBefore
		}
		if a.calm(c, during) && !slices.ContainsFunc(a.calls[c.Step.Locks[0].Name], mayRefuse) {
			a.failf("%v: %q, but only its own client had the lock, and has unlocked it", c, c.Err)
		}
	}
}

// timedOutBesideGrant reports whether Options.Wait has ended c within a few round trips, during which another caller was
// in its way although the two could have shared the lock: one of its process got the name, one of another process
// wrote to its record, or c had to pause for the renewal of a holder.
func (a *analysis) timedOutBesideGrant(c *Call) bool {
	const pauseRoundTrips = 8 // with the read and the write after it
	noTimeToPause := a.Traits.Contention > 0 && c.Ended-c.Began < a.roundTrips(pauseRoundTrips)
	if !errors.Is(c.Err, context.DeadlineExceeded) || c.Ended-c.Began >= a.patience() {
		return false
	}
	var leases []*Lease
	for _, lock := range c.Step.Locks {
		leases = append(leases, a.leases[lock.Name]...)
	}
	return slices.ContainsFunc(leases, func(l *Lease) bool {
		wait := span{c.Began, c.Ended}
		if noTimeToPause && wait.overlaps(span{l.Granted, l.Call.Ended}) {
			return true
		}
		if l.Call.Process == c.Process {
			return c.Began < l.Granted && l.Granted < c.Ended
		}
		wrote := wait.overlaps(span{l.Call.Began, l.Granted}) || wait.overlaps(span{l.Done, l.Call.Ended})
		return wrote && a.Traits.Contention > 0
	})
}

// obstructed reports whether other calls can have been in the way of c during s.
func (a *analysis) obstructed(c *Call, s span) bool {
	for _, lock := range merge(c.Step.Locks) {
		permits := lock.Weight
		for _, other := range a.calls[lock.Name] {
			if other == c || !s.overlaps(span{other.Began, other.Ended}) {
				continue
			}
			theirs := other.Step.Locks[0]
			switch {
			case a.mixed(lock.Name), len(other.Step.Locks) > 1, len(other.Outer) > 0:
				return true
			case other.foundBusy() && !a.hurried(c) && !a.mayKeepVotes(other, lock.Name): // it has left nothing
			case other.Step.Do != "lock":
				return true
			case lock.Kind == Permits:
				permits += theirs.Weight
			case lock.Kind != Read || theirs.Kind != Read:
				return true
			}
		}
		if permits > lock.Limit {
			return true
		}
	}
	return false
}

// mayKeepVotes reports whether c, which found name busy, may have kept a rival from a majority. In a quorum it may if it
// was hurried or met a fault, or if a third call has won the contest.
func (a *analysis) mayKeepVotes(c *Call, name string) bool {
	if !a.Traits.Quorum {
		return false
	}
	during := span{c.Began, c.Ended + a.roundTrips(10)}
	won := slices.ContainsFunc(a.leases[name], func(l *Lease) bool { return c.Began < l.Granted && l.Granted < during.to })
	return won || a.hurried(c) || !a.calm(c, during)
}

// foundBusy reports whether c did not wait, and returned ErrHeld.
func (c *Call) foundBusy() bool {
	return c.tries() && c.Cancelled == 0 && errors.Is(c.Err, pawl.ErrHeld)
}

// hurried reports whether the deadline of c is too short for a quorum to resolve a split vote.
func (a *analysis) hurried(c *Call) bool {
	return a.Traits.Quorum && c.Step.Timeout > 0 && c.Step.Timeout.Std() < a.patience()
}

// checkStriped: a call that returns no error has visited the segment that it looks for last, or each segment once.
func checkStriped(a *analysis) {
	for _, c := range a.Calls {
		if c.Step.Do != "striped" || c.Err != nil {
			continue
		}
		visits := len(c.Leases)
		complete := visits == 2 && c.Leases[0].Name != c.Leases[1].Name
		if c.Step.Pick < len(segments) {
			complete = (complete || visits == 1) && c.Leases[visits-1].Name == segments[c.Step.Pick].Name
		}
		if !complete {
			a.failf("%v returned no error after the visits %v", c, c.Leases)
		}
	}
}

// checkInspect: Inspect shows a holder if a lease was valid throughout the call.
func checkInspect(a *analysis) {
	for _, c := range a.Calls {
		if c.Step.Do != "inspect" || c.Err != nil || c.Result > 0 || a.Traits.Quorum && len(a.outages) > 0 {
			continue
		}
		name := c.Step.Locks[0].Name
		for _, l := range a.leases[name] {
			if l.Granted < c.Began && l.Valid > c.Answered && !a.mixed(name) && !a.damaged(name, span{0, c.Answered}) {
				a.failf("%v does not see %v", c, l)
			}
		}
	}
}
