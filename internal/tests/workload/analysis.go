package workload

import (
	"maps"
	"slices"
	"time"
)

// analysis is a history with the indexes and questions that the checks share.
type analysis struct {
	*History
	maxTTL   time.Duration
	names    []string            // sorted
	calls    map[string][]*Call  // that acquire a name
	leases   map[string][]*Lease // of a name
	limits   map[string][]int    // that were used for a semaphore
	outages  spans               // in which any message was disturbed
	damages  []Disturbance       // those that can end a hold or a result early
	stepped  time.Duration       // the sum of all clock steps
	excuses  map[string]spans    // see excuse
	failures []Violation
	check    string // the name of the running check
}

func analyze(h *History) *analysis {
	a := &analysis{History: h, maxTTL: h.Program.MaxTTL(), calls: map[string][]*Call{}, leases: map[string][]*Lease{},
		limits: map[string][]int{}, excuses: map[string]spans{}}
	for _, c := range h.Calls {
		for _, l := range c.Step.Locks {
			if l.Kind == Permits && !slices.Contains(a.limits[l.Name], l.Limit) {
				a.limits[l.Name] = append(a.limits[l.Name], l.Limit)
			}
		}
		if operationNamed(c.Step.Do).acquires {
			for _, l := range merge(c.Step.Locks) {
				a.calls[l.Name] = append(a.calls[l.Name], c)
			}
		}
	}
	a.names = slices.Sorted(maps.Keys(a.calls))
	for _, l := range h.Leases {
		a.leases[l.Name] = append(a.leases[l.Name], l)
	}
	for _, d := range a.of(Unreachable, Restarted, MemberEmptied) {
		a.outages = append(a.outages, span{d.From, d.To})
	}
	a.outages = a.outages.merged()
	for _, d := range a.of(DataLost, ForceReleased, ClockStepped) {
		damage := *d
		damage.To = a.lastArrival(d.To)
		a.damages = append(a.damages, damage)
		if d.Effect == ClockStepped {
			a.stepped += d.Amount.Abs()
		}
	}
	for _, name := range a.names {
		a.excuses[name] = a.excuse(name, h.Traits.Skew).merged()
	}
	return a
}

// of returns the disturbances with one of the effects.
func (a *analysis) of(effects ...Effect) []*Disturbance {
	return slices.DeleteFunc(slices.Clone(a.Disturbances), func(d *Disturbance) bool {
		return !slices.Contains(effects, d.Effect)
	})
}

// lastArrival returns when the messages that were sent until a moment have arrived.
func (a *analysis) lastArrival(sent Moment) Moment {
	last := sent + a.roundTrips(1)
	for _, s := range a.outages {
		if s.from <= sent+a.roundTrips(1) {
			last = max(last, s.to)
		}
	}
	return last
}

// damaged reports whether the backend may have lost a hold or a result of name during s.
func (a *analysis) damaged(name string, s span) bool {
	return slices.ContainsFunc(a.damages, func(d Disturbance) bool {
		return (d.Name == "" || d.Name == name) && s.overlaps(span{d.From, d.To})
	})
}

// cutOff reports whether a message of p may have been disturbed during s.
func (a *analysis) cutOff(p *Process, s span) bool {
	if p.Exit == Crashed && p.Exiting <= s.to {
		return true
	}
	return slices.ContainsFunc(a.Disturbances, func(d *Disturbance) bool {
		outage := d.Effect == Unreachable || d.Effect == Restarted || d.Effect == MemberEmptied
		return outage && (d.Process == nil || d.Process == p) && s.overlaps(span{d.From, d.To})
	})
}

// survivable reports whether the backend is a quorum, and all disturbances were outages of one server.
func (a *analysis) survivable() bool {
	if !a.Traits.Quorum || a.Traits.RealTime || len(a.damages) > 0 || a.anyExit() {
		return false
	}
	elsewhere := func(d *Disturbance) bool { return d.Server != a.Disturbances[0].Server }
	return !slices.ContainsFunc(a.Disturbances, elsewhere)
}

func (a *analysis) anyExit() bool {
	return slices.ContainsFunc(a.Processes, func(p *Process) bool { return p.Exit != "" })
}

// mixed reports whether the program uses name as several kinds of lock, or with several limits.
func (a *analysis) mixed(name string) bool {
	var first Kind
	for _, c := range a.calls[name] {
		for _, l := range c.Step.Locks {
			if l.Name != name {
				continue
			}
			if first != "" && first.family() != l.Kind.family() {
				return true
			}
			first = l.Kind
		}
	}
	return len(a.limits[name]) > 1
}

// conflict reports whether two leases of one name must exclude each other.
func (a *analysis) conflict(x, y *Lease) bool {
	isJob := func(l *Lease) bool { return l.Kind == Leader || l.Kind == Once }
	switch {
	case x.Kind == y.Kind && x.Kind.shared():
		return false
	case a.Traits.SeparateJobs && isJob(x) != isJob(y):
		return false
	}
	return !x.reentered(y) && !y.reentered(x)
}

// conflicts calls f for each pair of leases that must exclude each other.
func (a *analysis) conflicts(f func(earlier, later *Lease)) {
	for _, name := range a.names {
		leases := a.leases[name]
		for i, later := range leases {
			for _, earlier := range leases[:i] {
				if a.conflict(earlier, later) {
					f(earlier, later)
				}
			}
		}
	}
}

// requested returns the earliest moment at which the hold of l can have been requested, perhaps by another caller.
func (a *analysis) requested(l *Lease) Moment {
	if l.Requested != 0 {
		return l.Requested
	}
	first := l.Call.Began
	for _, other := range a.leases[l.Name] {
		if other.Hold == l.Hold {
			first = min(first, other.Call.Began, other.Granted-a.maxTTL)
		}
	}
	return first
}
