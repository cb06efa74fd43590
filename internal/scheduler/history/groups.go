package history

import (
	"iter"
	"slices"
	"time"
)

// This file lists the ticks of a job. There may be millions, so it handles those with the same status together.

// MaxListed is how many ticks List takes from the groups that have more than one.
const MaxListed = 100

// Group is one tick, or consecutive ticks of the backlog that differ only in their time.
type Group struct {
	Status        // of the first
	series Series // zero unless they are in the backlog
}

// Len returns the number of ticks.
func (g Group) Len() int { return g.series.len() }

// At returns the tick with the index i.
func (g Group) At(i int) time.Time {
	if i == 0 {
		return g.Tick
	}
	return g.series.at(i)
}

// Last returns the last tick.
func (g Group) Last() time.Time { return g.At(g.Len() - 1) }

// Recorded yields the ticks that may still have a record, the latest first.
func (g Group) Recorded(now time.Time) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		oldest := max(g.Len()-RememberedTicks-maxSkewTicks, 0) // See Keep.
		if g.Len() > 1 {
			oldest = max(oldest, g.series.countBefore(now.Add(-g.keep)))
		}
		for i := g.Len() - 1; i >= oldest && yield(g.At(i)); i-- {
		}
	}
}

// Groups returns all ticks that have a state or an extra request, the oldest first. Each tick in alone gets a group of
// its own.
func (e *Entries) Groups(now time.Time, alone ...time.Time) []Group {
	var ticks []time.Time
	for _, s := range e.History.States {
		ticks = append(ticks, s.Tick)
	}
	for _, r := range e.Actions.Extra {
		if e.History.state(r.Tick) == nil {
			ticks = append(ticks, r.Tick)
		}
	}

	var earlier Backlog
	if len(e.History.Backlog) > 0 {
		cuts := e.cuts()
		for _, tick := range slices.Concat(ticks, alone) {
			cuts = append(cuts, tick, tick.Add(1))
		}
		earlier = e.History.Backlog.split(cuts...)
	}

	groups := make([]Group, 0, len(earlier)+len(ticks))
	for _, s := range earlier {
		groups = append(groups, Group{e.Status(s.Tick, now), s})
	}
	for _, tick := range ticks {
		groups = append(groups, Group{Status: e.Status(tick, now)})
	}
	slices.SortFunc(groups, func(a, b Group) int { return a.Tick.Compare(b.Tick) })
	return groups
}

// cuts returns the times at which an operator's action begins or ceases to apply.
func (e *Entries) cuts() []time.Time {
	cuts := e.Pause.bounds()
	for _, r := range slices.Concat(e.Actions.Dismissed, e.Actions.Requested) {
		cuts = append(cuts, r.Tick, r.end())
	}
	for _, r := range e.Requests {
		cuts = append(cuts, r.Tick, r.Tick.Add(1))
	}
	return cuts
}

// List returns the status of the ticks of groups, the oldest first. Of the groups with several ticks it takes only
// MaxListed ticks, in the order of the groups.
func (e *Entries) List(groups []Group, now time.Time) []Status {
	list, room := make([]Status, 0, len(groups)), MaxListed
	for _, g := range groups {
		if g.Len() == 1 {
			list = append(list, g.Status)
			continue
		}
		for i := 0; i < g.Len() && room > 0; i++ {
			list = append(list, e.Status(g.At(i), now))
			room--
		}
	}
	slices.SortFunc(list, func(a, b Status) int { return a.Tick.Compare(b.Tick) })
	return list
}

// Rerunnable lists the ticks that can be rerun, the oldest first. If it cannot list all, it prefers those with a request,
// so that the nodes get to each, and then the outstanding ones.
func (e *Entries) Rerunnable(now time.Time) []Status {
	rank := func(g *Group) int {
		switch {
		case g.IsRequested():
			return 0
		case g.Outstanding:
			return 1
		}
		return 2
	}
	groups := slices.DeleteFunc(e.Groups(now), func(g Group) bool { return !g.Rerunnable })
	slices.SortStableFunc(groups, func(a, b Group) int { return rank(&a) - rank(&b) })
	return e.List(groups, now)
}
