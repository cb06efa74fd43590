package workload

import (
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

const (
	// recoveryTime is how long an outage may still be felt: a waiter that has missed a notification polls after ten
	// seconds, and a cleanup is retried with a backoff.
	recoveryTime = 15 * time.Second
	// takeoverDelay is how long a caller of Once leaves an earlier holder for its record, within outageMemory of an outage.
	takeoverDelay = 10 * time.Second
	outageMemory  = 30 * time.Second
	// deadWaiterTTLs is for how many TTLs the waiters of a process that has gone may delay a queue.
	deadWaiterTTLs = 3
	// closeGrace is how long Close waits for requests and their cleanup.
	closeGrace = 2 * time.Second
	// forever is later than any run ends.
	forever Moment = 1000 * time.Hour
)

// excuse returns when the guarantees allow name to be unavailable, although no caller works under it. notice is
// how long after its TTL the hold of a lease may still block a caller.
func (a *analysis) excuse(name string, notice time.Duration) spans {
	var excused spans
	add := func(from, to Moment) { excused = append(excused, span{from, to + a.stepped}) }
	expiry := a.maxTTL + a.Traits.Skew

	for _, s := range a.outages {
		add(s.from, s.to+recoveryTime+a.Traits.Skew)
	}
	for _, d := range a.of(Restarted, MemberEmptied) { // a member of a quorum does not vote for a TTL
		add(d.From, d.To+expiry+recoveryTime)
	}
	for _, d := range a.damages {
		if d.Name == "" || d.Name == name {
			add(d.From, d.To+expiry+recoveryTime)
		}
	}
	for _, d := range a.of(ClockStepped) {
		if a.Traits.ExpiryNeedsClock {
			add(d.From, forever)
		}
	}
	for _, p := range a.Processes {
		if p.Exit != "" && !a.exitedCleanly(p) {
			add(p.Exiting, a.expiryBegins(p.Exited)+a.abandonedFor(p, name))
			excused = append(excused, a.deadWaitersFirst(p, name)...)
		}
	}
	unnotified := a.Traits.ForeignKinds && a.mixed(name)
	for _, c := range a.calls[name] {
		if unnotified {
			add(c.Began, c.Ended+expiry)
		}
		if c.Step.Linger > 0 { // also a hold that the caller never got may linger
			add(c.Began, c.Ended+c.Step.Linger.Std())
		}
	}
	for _, l := range a.leases[name] {
		if kept := a.keptFor(l); kept > 0 {
			add(l.Done, a.expiryBegins(l.Call.Ended)+kept+notice)
		}
		if kept := l.keptOnRelease(); kept > 0 { // Only the server's clock ends that.
			add(l.Done, a.releasedBy(l)+kept+a.Traits.Skew)
		}
		if a.mayDelayTakeover(l) {
			add(l.Done, a.expiryBegins(l.Call.Ended)+a.keptFor(l)+takeoverDelay)
		}
	}
	return excused
}

// mayDelayTakeover reports whether l is a run of a Once that has ended soon after an outage, in which a caller has waited
// that was still waiting then. That caller cannot tell a run that has failed from one that is yet to be recorded.
func (a *analysis) mayDelayTakeover(l *Lease) bool {
	return l.Kind == Once && slices.ContainsFunc(a.outages, func(s span) bool {
		waited := func(c *Call) bool { return c != l.Call && c.Began < s.to && l.Done < c.Answered }
		return s.from < l.Done && l.Done < s.to+max(outageMemory, a.maxTTL) && slices.ContainsFunc(a.calls[l.Name], waited)
	})
}

// Waiting returns for how long callers waited for each name, in total, and for how much of that time the name had an
// excuse to be unavailable. The checks of progress say nothing about that part.
func Waiting(h *History) (waited, excused time.Duration) {
	if h.Aborted != nil {
		return 0, 0
	}
	a := analyze(h)
	for _, name := range a.names {
		var wanted spans
		for _, c := range a.calls[name] {
			if !c.tries() && c.Attaches == nil && c.Step.Do != "schedule" {
				wanted = append(wanted, span{c.Began, min(c.Answered, c.waiting().to)})
			}
		}
		total := wanted.length()
		waited += total
		excused += total - wanted.without(a.excuses[name]).length()
	}
	return waited, excused
}

// expiryBegins returns from when the time of a hold counts, if it was abandoned at a moment. Where the server has no
// expiry, a waiter counts from its first sight of the hold, which an outage delays: see docs/backends/kubernetes.md.
func (a *analysis) expiryBegins(abandoned Moment) Moment {
	const longestBackoff = 2 * time.Second // each refused request is an outage of its own
	begins := a.lastArrival(abandoned)
	for _, s := range a.outages {
		if a.Traits.ExpiryNeedsClock && s.from <= begins+longestBackoff {
			begins = max(begins, s.to)
		}
	}
	return begins
}

// releasedBy returns when the release of l has been applied, if it ever is. Where the server has no expiry, a release that
// is retried in the background can still find its hold after a long outage.
func (a *analysis) releasedBy(l *Lease) Moment {
	by := a.expiryBegins(l.Call.Ended)
	unconfirmed := errors.Is(l.UnlockErr, pawl.ErrUnknown) || errors.Is(l.Call.Err, pawl.ErrUnknown)
	for _, s := range a.outages {
		if a.Traits.ExpiryNeedsClock && unconfirmed && s.from <= by {
			by = max(by, s.to+recoveryTime)
		}
	}
	return by
}

// keptFor returns how long the hold of l may remain after its call.
func (a *analysis) keptFor(l *Lease) time.Duration {
	step := l.Root.Call.Step
	kept := l.keptOnRelease()
	if l.Detached || l.Lost != "" || l.UnlockErr != nil {
		kept = max(kept, step.ttl())
	}
	if l.Root != l {
		kept = max(kept, step.Linger.Std())
	}
	return kept
}

// keptOnRelease returns the minimum hold of l, or the window of its result.
func (l *Lease) keptOnRelease() time.Duration {
	step := l.Root.Call.Step
	if l.Kind == Once && l.Finished && !step.Fails {
		return step.window()
	}
	return step.MinHold.Std()
}

// exitedCleanly reports whether p had every chance to remove its holds and positions from the backend.
func (a *analysis) exitedCleanly(p *Process) bool {
	took := (p.Exited - p.Exiting).Round(time.Millisecond) // simultaneous events are recorded a nanosecond apart
	if a.Traits.Contention > 0 && took >= closeGrace && a.metRivalWhileClosing(p) {
		return false
	}
	working := slices.ContainsFunc(a.Leases, func(l *Lease) bool { return l.Call.Process == p && l.Done > p.Exited })
	return p.Exit == Closed && p.CloseErr == nil && !working && !a.cutOff(p, span{0, p.Exited}) && len(a.damages) == 0
}

// metRivalWhileClosing reports whether another process used a name for which p was waiting when it was closed.
func (a *analysis) metRivalWhileClosing(p *Process) bool {
	closing := span{p.Exiting, p.Exited}
	waits := func(c *Call) bool { return c.Process == p && closing.overlaps(span{c.Began, c.Answered}) }
	competes := func(c *Call) bool { return c.Process != p && closing.overlaps(span{c.Began, c.Ended}) }
	return slices.ContainsFunc(a.names, func(name string) bool {
		return slices.ContainsFunc(a.calls[name], waits) && slices.ContainsFunc(a.calls[name], competes)
	})
}

// abandonedFor returns how long what p has left behind may block name.
func (a *analysis) abandonedFor(p *Process, name string) time.Duration {
	ttls, waiters := 1, 0
	for _, c := range a.calls[name] {
		exit := c.Process.Exiting
		if exit == 0 || c.Step.Do == "lock" && c.Answered+recoveryTime < exit {
			continue
		}
		waiters++ // those of other processes may be in the same queue
		if c.Process == p {
			ttls = deadWaiterTTLs
		}
	}
	return time.Duration(ttls)*a.maxTTL + time.Duration(waiters)*a.Traits.DeadWaiter + a.Traits.Skew + recoveryTime
}

// deadWaitersFirst returns when the waiters that p has left behind may be first in the queue of name: after each caller
// that was ahead of them, however late that is.
func (a *analysis) deadWaitersFirst(p *Process, name string) spans {
	var delay time.Duration
	ordered := false
	for _, c := range a.calls[name] {
		if c.Process == p && c.Answered >= p.Exiting {
			delay += a.Traits.DeadWaiter
			ordered = ordered || slices.ContainsFunc(c.Step.Locks, func(l Lock) bool { return l.Name == name && l.Kind.ordered() })
		}
	}
	if ordered {
		delay += a.Traits.DeadWaiterGroup
	}
	var first spans
	for _, l := range a.leases[name] {
		if delay > 0 && l.Call.Began <= p.Exited && l.Done > p.Exiting {
			first = append(first, span{l.Done, l.Call.Ended + a.keptFor(l) + delay})
		}
	}
	return first
}

// besideShortTTLs reports whether several leases with less than the least TTL of the backend shared name at a moment
// of s. Their renewals may need all writes of its record.
func (a *analysis) besideShortTTLs(name string, s span) bool {
	const several = 3
	var short spans
	for _, l := range a.leases[name] {
		if held := (span{l.Granted, l.Call.Ended}); l.Root == l && l.Kind.shared() && held.overlaps(s) &&
			l.Call.Step.ttl() < a.Traits.SafeTTL {
			short = append(short, held)
		}
	}
	return slices.ContainsFunc(short, func(last span) bool {
		n := 0
		for _, other := range short {
			if other.from <= last.from && last.from < other.to {
				n++
			}
		}
		return n >= several
	})
}

// calm reports whether nothing excuses any lock of c during s.
func (a *analysis) calm(c *Call, s span) bool {
	s.from -= a.roundTrips(4) + a.Traits.Poll
	return !slices.ContainsFunc(c.Step.Locks, func(l Lock) bool { return a.excuses[l.Name].overlaps(s) })
}

// settled returns when all calls have ended, and all excuses that end at all, and cleanups have had time to finish.
func (a *analysis) settled() Moment {
	var last Moment
	for _, c := range a.Calls {
		last = max(last, c.Ended)
	}
	for _, excused := range a.excuses {
		for _, s := range excused {
			if s.to < forever {
				last = max(last, s.to)
			}
		}
	}
	return last + a.idleLimit()
}
