package workload

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// checkExclusion: while a lease is valid, no earlier conflicting one is valid, has a live context, or is still at work
// before its deadline. If the backend loses a hold, its holder has one TTL to find out.
func checkExclusion(a *analysis) {
	a.conflicts(func(x, y *Lease) {
		what, until := "valid", x.Valid
		if until < y.Granted {
			what, until = "in a live context", x.Live
		}
		if until < y.Granted {
			what, until = "at work before its deadline", x.Protected
		}
		until = min(until, y.Valid)
		if until > y.Granted && !a.damaged(x.Name, span{until - a.maxTTL, until}) {
			a.failf("%v is %s at %v, and %v is valid", x, what, until, y)
		}
	})
}

// checkPermits: the valid permits of a semaphore never exceed the largest limit that anybody has used.
func checkPermits(a *analysis) {
	for _, x := range a.Leases {
		if x.Kind != Permits || x.Valid == 0 {
			continue
		}
		permits := 0
		for _, y := range a.leases[x.Name] {
			if y.Kind == Permits && y.Granted <= x.Granted && x.Granted < y.Valid {
				permits += y.Weight
			}
		}
		limit := slices.Max(a.limits[x.Name])
		if permits > limit && !a.damaged(x.Name, span{x.Granted - a.maxTTL, x.Granted}) {
			a.failf("with %v, %d of %d permits are valid", x, permits, limit)
		}
	}
}

// checkSilentOverlap: the work under two conflicting leases has not overlapped if both Unlock calls returned nil.
func checkSilentOverlap(a *analysis) {
	confirmed := func(l *Lease) bool { return l.Unlocked != 0 && l.UnlockErr == nil && l.Call.Process.Exit != Crashed }
	a.conflicts(func(x, y *Lease) {
		if confirmed(x) && confirmed(y) && y.Granted < x.Done && !a.damaged(x.Name, span{y.Granted - a.maxTTL, x.Done}) {
			a.failf("%v and %v overlapped, and both were unlocked without an error", x, y)
		}
	})
}

// checkTokenOrder: a lease has a larger token than every earlier conflicting one, and Attach keeps the token. The terms
// that Observe yields rise.
func checkTokenOrder(a *analysis) {
	if a.Traits.NoTokens {
		return
	}
	a.conflicts(func(x, y *Lease) {
		ordered := x.Valid != 0 && y.Valid != 0 && x.Kind.family() == y.Kind.family()
		if ordered && y.Root == y && y.Call.Attaches == nil && y.Token <= x.Token && !a.mayReorder(x, y) {
			a.failf("%v follows %v", y, x)
		}
	})
	for _, l := range a.Leases {
		if detached := l.Call.Attaches; detached != nil && detached.Token != l.Token {
			a.failf("%v was attached as %v", detached, l)
		}
	}
	for _, c := range a.Calls {
		if !slices.IsSorted(c.Terms) && len(a.damages) == 0 && !a.mixed(c.Step.Locks[0].Name) {
			a.failf("%v observed the terms %v", c, c.Terms)
		}
	}
}

// clockLead is how far tokens can be ahead of the clock that they follow, which some backends read in seconds.
const clockLead = 2 * time.Second

// firstOfHold returns the first lease on the hold of l. The tokens of the later ones were reserved with it.
func (a *analysis) firstOfHold(l *Lease) *Lease {
	first := l
	for _, other := range a.leases[l.Name] {
		if other.Hold == l.Hold && other.Granted < first.Granted {
			first = other
		}
	}
	return first
}

// mayReorder reports whether the guarantees allow y to have no larger token than the earlier x.
func (a *analysis) mayReorder(x, y *Lease) bool {
	requested := a.requested(y)
	if requested < x.Granted && a.damaged(y.Name, span{requested, y.Granted}) { // y may use an older hold than x
		return true
	}
	if a.stepped > 0 && a.Traits.TokensNeedClock {
		return true
	}
	return slices.ContainsFunc(a.of(DataLost, MemberEmptied), func(d *Disturbance) bool {
		if d.Name != "" && d.Name != y.Name || d.From > y.Granted {
			return false
		}
		began := min(y.Call.Began, a.firstOfHold(y).Call.Began)
		return a.Traits.CountedTokens || a.stepped > 0 || began < x.Granted+clockLead
	})
}

// checkMinHold: after an Unlock, nobody gets an exclusive lock before its minimum hold is over.
func checkMinHold(a *analysis) {
	a.conflicts(func(x, y *Lease) {
		step := x.Call.Step
		if x.Unlocked == 0 || x.UnlockErr != nil || x.Root != x || x.Kind.shared() || x.Call.Attaches != nil ||
			len(step.Nested) > 0 || y.Valid == 0 {
			return
		}
		if step.MinHold.Std() > a.maxTTL && len(a.of(MemberEmptied)) > 0 { // only a bare majority may have stored it
			return
		}
		acquired := x.Granted
		if len(step.Locks) > 1 { // the call may have waited for its other locks since
			acquired = x.Call.Began
		}
		slack := a.Traits.Slack
		if a.Traits.RealTime { // no delay can make this moment too late
			acquired = max(x.Call.Began, x.Requested)
			slack = step.MinHold.Std() / 10
		}
		held := span{min(x.Call.Began, a.requested(y)), y.Granted} // y may use an older hold than x
		if y.Granted-acquired < step.MinHold.Std()-slack && !a.damaged(x.Name, held) {
			a.failf("%v comes %v after %v, whose MinHold is %v", y, y.Granted-x.Granted, x, step.MinHold.Std())
		}
	})
}

// checkMaxHold: no lease is valid for longer than its maximum hold.
func checkMaxHold(a *analysis) {
	for _, l := range a.Leases {
		limit := l.Call.Step.MaxHold.Std()
		if limit > 0 && l.Root == l && l.Valid-l.Granted > limit+a.Traits.Slack {
			a.failf("%v is valid for %v, and its MaxHold is %v", l, l.Valid-l.Granted, limit)
		}
	}
}

// checkForceRelease: a holder learns of a force-release at its next renewal, and within a TTL if that fails.
func checkForceRelease(a *analysis) {
	for _, c := range a.Calls {
		if c.ForceReleased == "" {
			continue
		}
		for _, l := range a.leases[c.Step.Locks[0].Name] {
			if l.Hold != c.ForceReleased || l.Granted > c.Began {
				continue
			}
			step := l.Root.Call.Step
			limit := step.ttl()
			if len(a.outages) == 0 && !step.NoKeepalive {
				limit = limit*2/5 + a.roundTrips(4) + a.Traits.Slack
			}
			if l.Valid-c.Ended > limit {
				a.failf("%v is valid %v after its force-release", l, l.Valid-c.Ended)
			}
		}
	}
}

// checkLeaseState: a lease ends for good at its deadline, at Unlock and with the lease that it re-entered. Its context
// ends with it.
func checkLeaseState(a *analysis) {
	slack := a.Traits.Slack
	for _, l := range a.Leases {
		root := l.Root
		if l.Kind == Read { // it may have joined that hold as any other reader can, without re-entering
			root = l
		}
		switch {
		case l.Overdue:
			a.failf("%v is valid after its deadline", l)
		case l.UnlockedTwice, l.Unlocked != 0 && l.Valid > l.Unlocked:
			a.failf("%v is valid after Unlock", l)
		case root.Invalid != 0 && l.Valid > root.Invalid+slack:
			a.failf("%v is valid at %v, but %v had ended by %v", l, l.Valid, root, root.Invalid)
		case l.Invalid != 0 && l.Live > l.Invalid+slack:
			a.failf("the context of %v is live at %v, but the lease had ended by %v", l, l.Live, l.Invalid)
		}
	}
}

// checkClose: Close waits for work under a hold that is still in the backend, until the deadline of its lease.
func checkClose(a *analysis) {
	for _, l := range a.Leases {
		p := l.Call.Process
		inBackend := l.Lost == pawl.Closing || l.Lost == pawl.TooLong
		if inBackend && p.Exit == Closed && p.Exited != 0 && l.Protected > p.Exited {
			a.failf("Close of %v has returned at %v, while %v works before its deadline", p, p.Exited, l)
		}
	}
}
