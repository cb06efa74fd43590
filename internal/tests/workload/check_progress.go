package workload

import (
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// idleLimit is how long a lock may stay unused while callers wait for it.
func (a *analysis) idleLimit() time.Duration {
	return 300*time.Millisecond + a.roundTrips(12) + a.Traits.Poll + a.Traits.Slack
}

// patience is how long a caller must be willing to wait before it can expect anything.
func (a *analysis) patience() time.Duration { return a.roundTrips(9) + a.Traits.Poll }

// waiting returns when c wanted its locks.
func (c *Call) waiting() span {
	s := span{c.Began, c.Ended}
	for _, end := range []Moment{c.Cancelled, c.Process.Exiting} {
		if end != 0 {
			s.to = min(s.to, end)
		}
	}
	return s
}

// checkIdle: a lock that is wanted is used, however many callers want it and give up. Calls for several locks need only
// that some lock is used.
func checkIdle(a *analysis) {
	var allWanted, allUsed spans
	for _, name := range a.names {
		var wanted, several spans
		used := a.use(name)
		for _, c := range a.calls[name] {
			switch {
			case c.tries() || c.Attaches != nil:
			case c.Step.Do == "schedule": // it waits for its ticks, which checkTickMissed covers
			case a.mayWaste(c):
				used = append(used, span{c.Began, c.Ended + a.roundTrips(4)})
			case len(c.Step.Locks) > 1:
				several = append(several, c.waiting())
			default:
				wanted = append(wanted, c.waiting())
			}
		}
		a.checkUsed(name, wanted, slices.Concat(used, several, a.excuses[name]))
		if a.Traits.Skew > 0 { // A caller that has seen no renewal for a whole TTL needs no clock.
			a.checkUsed(name, wanted.after(a.maxTTL), slices.Concat(used, several, a.excuse(name, 0)))
		}
		allWanted = slices.Concat(allWanted, wanted, several)
		allUsed = slices.Concat(allUsed, used, a.excuses[name])
	}
	a.checkUsed("every lock", allWanted, allUsed)
}

func (a *analysis) checkUsed(what string, wanted, used spans) {
	for _, s := range wanted.without(used) {
		if s.length() > a.idleLimit()+a.restarts(s.from) {
			a.failf("%s is unused from %v to %v, although callers wait", what, s.from, s.to)
		}
	}
}

// minAllTimeout is the shortest time for which All waits for a further lock before it starts again.
const minAllTimeout = 25 * time.Millisecond

// restarts returns how long the calls of All that wait at a moment may take to start again. Each one that has timed out
// behind a holder may acquire that lock, find an earlier one busy, and release it to a waiter that may poll.
// Where waiters poll, each call may also time out behind a waiter of another process, and lose its position.
func (a *analysis) restarts(at Moment) time.Duration {
	var total time.Duration
	var polls time.Duration
	waiting := map[*Process]bool{}
	for _, c := range a.Calls {
		if c.Step.Do != "all" || c.Began > at || c.Answered < at {
			continue
		}
		outlasted := func(l *Lease) bool { return min(l.Done, at)-max(l.Granted, c.Began) >= minAllTimeout }
		wasBusy := func(l Lock) bool { return slices.ContainsFunc(a.leases[l.Name], outlasted) }
		if slices.ContainsFunc(c.Step.Locks, wasBusy) {
			total += a.roundTrips(3) + a.Traits.Poll
		} else if len(c.Step.Locks) > 1 {
			waiting[c.Process] = true
			polls += a.Traits.Poll
		}
	}
	if len(waiting) > 1 {
		total += polls
	}
	return total
}

// use returns when callers worked under name. It leaves out short work that the caller's own deadline or cancellation
// interrupted: such a lease came too late to be of use.
func (a *analysis) use(name string) spans {
	var used spans
	for _, l := range a.leases[name] {
		c := l.Call
		if l.Finished || c.Cancelled == 0 || c.Step.Work > c.Step.Timeout/8 || l.Kind.ordered() {
			used = append(used, span{l.Granted, l.Done})
		}
	}
	return used
}

// mayWaste reports whether the guarantees allow the requests of c to leave the lock unused for a while: it had too
// little time, or it gave up and its grant cannot pass to another caller.
func (a *analysis) mayWaste(c *Call) bool {
	isAll := c.Step.Do == "all"
	if isAll && a.firstLeaseMayEnd(c) {
		return true
	}
	if len(c.Leases) > 0 || c.Err == nil {
		return false
	}
	strict := slices.ContainsFunc(c.Step.Locks, func(l Lock) bool { return l.Kind.ordered() || l.Kind == Once })
	return strict || c.Step.MinHold > 0 || c.waiting().length() < a.patience()
}

// firstLeaseMayEnd reports whether the first lease of a call of All can end before it has the last, although nobody
// works under those. Each other call of All ahead of it may take a poll to acquire a lock, only to release it.
func (a *analysis) firstLeaseMayEnd(c *Call) bool {
	wait := a.patience()
	for _, other := range a.Calls {
		if other != c && other.Step.Do == "all" && other.waiting().overlaps(c.waiting()) {
			wait += a.Traits.Poll
		}
	}
	return c.Step.MaxHold > 0 && c.Step.MaxHold.Std() < wait || c.Step.NoKeepalive && c.Step.ttl() < wait
}

// checkSharedWaiters: a reader, or a request for permits that fits, does not wait for other holders.
func checkSharedWaiters(a *analysis) {
	for _, c := range a.Calls {
		if c.Step.Do != "lock" || !c.Step.Locks[0].Kind.shared() || c.Attaches != nil || len(c.Outer) > 0 {
			continue
		}
		end := min(c.Answered, c.waiting().to)
		for from := c.Began; from+2*a.idleLimit() < end; from += a.idleLimit() {
			s := span{from, from + 2*a.idleLimit()}
			if a.calm(c, s) && !a.obstructed(c, s) && !a.besideShortTTLs(c.Step.Locks[0].Name, s) {
				a.failf("%v waits from %v to %v, although nobody is in its way", c, s.from, s.to)
			}
		}
	}
}

// checkReentry: a call that can re-enter a valid lease waits only for the other leases that are nested in that one.
func checkReentry(a *analysis) {
	for _, c := range a.Calls {
		if len(c.Outer) == 0 || c.mayDeadlock() {
			continue
		}
		root := c.Outer[0]
		if slices.ContainsFunc(c.Outer, func(l *Lease) bool { return l.Root != root }) {
			continue
		}
		var used spans
		for _, l := range a.leases[root.Name] {
			switch {
			case l.Root != root:
			case !slices.Contains(c.Outer, l):
				used = append(used, span{l.Granted, l.Done})
			case l.Invalid != 0 && l.Valid < c.Began: // It has ended, so c cannot re-enter it.
				used = append(used, span{c.Began, l.Done})
			}
		}
		wanted := spans{{c.Began, min(c.Answered, c.waiting().to, root.Valid)}}
		for _, s := range wanted.without(used) {
			if s.length() > a.idleLimit() {
				a.failf("%v waits from %v to %v, although it can re-enter %v", c, s.from, s.to, root)
			}
		}
	}
}

// checkFairness: a fair lock and an election serve their callers in order of arrival.
func checkFairness(a *analysis) {
	queues := func(c *Call) bool {
		return c.Step.Do == "lock" && c.Step.Locks[0].Kind.ordered() && !c.tries() && c.Attaches == nil &&
			len(c.Outer) == 0
	}
	for _, name := range a.names {
		if !a.undisturbed(name) || a.mixed(name) {
			continue
		}
		for _, l := range a.leases[name] {
			if !queues(l.Call) {
				continue
			}
			for _, c := range a.calls[name] {
				lead := l.Call.Began - c.Began
				overtaken := queues(c) && lead > a.idleLimit() &&
					min(c.Answered, c.waiting().to) > l.Granted+a.Traits.Slack && !a.mayLeaveQueue(c, l.Granted)
				if overtaken && lead > a.idleLimit()+a.contention(name, span{c.Began, l.Granted}) {
					a.failf("%v overtakes %v, which came %v earlier", l, c, lead)
				}
			}
		}
	}
}

// rememberedStays is for how many of its caller's stays a lease that came too late shows an overload to its client.
const rememberedStays = 64

// mayLeaveQueue reports whether the guarantees allow the waiter c to have left its queue, if the lock would have reached
// it at the given moment: its client has seen an overload of the fair lock, and more than half of its time has passed.
func (a *analysis) mayLeaveQueue(c *Call, reached Moment) bool {
	lock := c.Step.Locks[0]
	hasDeadline := c.Deadline || c.Step.Wait > 0
	if lock.Kind != Fair || !hasDeadline || !errors.Is(c.Err, pawl.ErrHeld) {
		return false
	}
	showsOverload := func(l *Lease) bool {
		remembered := l.Done < reached && c.Began < l.Done+rememberedStays*(l.Done-l.Call.Began)
		return l.Call.Process == c.Process && remembered && a.cameTooLateBehindQueue(l)
	}
	pastHalf := reached-c.Began > c.waiting().to-reached
	return pastHalf && slices.ContainsFunc(a.leases[lock.Name], showsOverload)
}

// cameTooLateBehindQueue reports whether the caller of l left during its work, and had found several waiters ahead of it.
func (a *analysis) cameTooLateBehindQueue(l *Lease) bool {
	ahead := 0
	for _, other := range a.calls[l.Name] {
		if other != l.Call && other.Began < l.Call.Began+a.roundTrips(1) && l.Call.Began < other.Answered {
			ahead++
		}
	}
	return l.Granted < l.Call.Cancelled && l.Call.Cancelled <= l.Done && ahead > 1
}

// contention returns by how much the calls for name during s can delay a request.
func (a *analysis) contention(name string, s span) time.Duration {
	var total time.Duration
	for _, c := range a.calls[name] {
		if s.overlaps(span{c.Began, c.Ended}) {
			total += a.Traits.Contention
		}
	}
	return total
}

// crowded reports whether the calls for name during s can delay a request for longer than a TryLock lasts.
func (a *analysis) crowded(name string, s span) bool { return a.contention(name, s) > tryLockLimit }
