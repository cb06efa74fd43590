package workload

import (
	"cmp"
	"time"
)

const (
	// maxTurns is how many time slices one process may have while another waits. The guarantees allow one to a process
	// that is ahead in the queue, and a new caller may overtake when the lock is free.
	maxTurns = 3
	// The longest default of pawl.Options.Slice, as a time and in round trips.
	maxSlice, sliceRoundTrips = 250 * time.Millisecond, 10
)

// checkStarvation: while a process waits for a mutex or a write lock, no other process has more than a few time slices.
func checkStarvation(a *analysis) {
	if a.Traits.NoQueue {
		return
	}
	for _, name := range a.names {
		if a.mixed(name) {
			continue
		}
		overtaking := a.mayOvertake(name)
		for _, p := range a.Processes {
			for _, s := range a.unserved(name, p) {
				s.from += a.patience() // it has then joined the queue
				if other := a.favored(name, s, overtaking); other != nil {
					a.failf("%v waits for %s from %v to %v, while %v has more than %d time slices", p, name, s.from, s.to,
						other, maxTurns)
				}
			}
		}
	}
}

// unserved returns when p waited for name alone, and nothing excused that.
func (a *analysis) unserved(name string, p *Process) spans {
	var served spans
	for _, l := range a.leases[name] {
		if l.Call.Process == p {
			served = append(served, span{l.Granted, l.Done})
		}
	}
	// The position of a process passes only between callers with the same options.
	waits := map[*Step]spans{}
	var steps []*Step
	for _, c := range a.calls[name] {
		if c.Process != p {
			continue
		}
		kind := c.Step.Locks[0].Kind
		if c.Step.Do != "lock" || a.mayWaste(c) { // it may have had a grant that no lease shows
			served = append(served, span{c.Began, c.Ended + a.roundTrips(4)})
		} else if (kind == Exclusive || kind == Write) && !c.tries() && c.Attaches == nil && len(c.Outer) == 0 {
			if waits[c.Step] == nil {
				steps = append(steps, c.Step)
			}
			waits[c.Step] = append(waits[c.Step], a.afterLocalReaders(c))
		}
	}
	var unserved spans
	for _, s := range steps {
		unserved = append(unserved, waits[s].without(served).without(a.excuses[name])...)
	}
	return unserved
}

// afterLocalReaders returns when c waited, but not behind an earlier reader of its own process that may poll. Until that
// reader is served, c is not in the backend's queue, and does not stop the readers of other processes.
func (a *analysis) afterLocalReaders(c *Call) span {
	s := c.waiting()
	for _, other := range a.calls[c.Step.Locks[0].Name] {
		if a.Traits.Poll > 0 && other.Process == c.Process && other.Step.Locks[0].Kind == Read && other.Began < c.Began {
			s.from = max(s.from, other.Answered)
		}
	}
	return s
}

// mayOvertake returns the IDs of the holds that were too short for a read and a write, if they can keep a waiter
// out of the queue. One waiter with the same latency gets in at the next gap. Among several, chance decides.
func (a *analysis) mayOvertake(name string) map[string]bool {
	processes := map[*Process]bool{}
	for _, c := range a.calls[name] {
		processes[c.Process] = true
	}
	if a.Traits.Contention == 0 || len(processes) <= 2 && !a.Traits.UnevenLatency {
		return nil
	}
	holds, granted := map[string]bool{}, map[string]Moment{}
	for _, l := range a.leases[name] {
		granted[l.Hold] = cmp.Or(granted[l.Hold], l.Granted)
		holds[l.Hold] = l.Root.Done-granted[l.Hold] < a.roundTrips(2)
	}
	return holds
}

// favored returns a process that has begun more than maxTurns time slices on name during s, or nil. The overtaking
// holds do not count.
func (a *analysis) favored(name string, s span, overtaking map[string]bool) *Process {
	slice := cmp.Or(a.Program.Slice.Std(), max(min(a.roundTrips(sliceRoundTrips), maxSlice), 5*time.Millisecond))
	turns, ends := map[*Process]int{}, map[*Process]Moment{}
	for _, l := range a.leases[name] {
		p := l.Call.Process
		if l.Granted < max(s.from, ends[p]) || l.Granted > s.to || l.Root != l || l.Call.Attaches != nil {
			continue
		}
		if l.Kind == Fair { // its waiters queue one by one, so that many of one process may be ahead
			continue
		}
		if overtaking[l.Hold] {
			continue
		}
		turns[p]++
		ends[p] = l.Granted + slice
		if turns[p] > maxTurns {
			return p
		}
	}
	return nil
}
