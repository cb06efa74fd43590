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
		cuts := e.cuts(now)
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

// cuts returns the times at which the status of the ticks in a series can change: where an operator's action begins or
// ceases to apply, and where ticks are not due yet.
func (e *Entries) cuts(now time.Time) []time.Time {
	cuts := append(e.Pause.bounds(), now.Add(1))
	for _, r := range slices.Concat(e.Actions.Dismissed, e.Actions.Requested) {
		cuts = append(cuts, r.Tick, r.end())
	}
	for _, r := range e.Requests {
		cuts = append(cuts, r.Tick, r.Tick.Add(1))
	}
	return cuts
}

// List returns the status of the ticks of groups, the oldest first. Of the groups with several ticks it takes only
// MaxListed ticks. It prefers those with a request, which the nodes run next, and then the outstanding ones.
func (e *Entries) List(groups []Group, now time.Time) []Status {
	list := make([]Status, 0, len(groups))
	var requested, outstanding, others []Group
	for _, g := range groups {
		switch {
		case g.Len() == 1:
			list = append(list, g.Status)
		case g.IsRequested():
			requested = append(requested, g)
		case g.Outstanding:
			outstanding = append(outstanding, g)
		default:
			others = append(others, g)
		}
	}

	room := MaxListed
	for _, g := range slices.Concat(requested, outstanding, others) {
		for i := range min(g.Len(), room) {
			list = append(list, e.Status(g.At(i), now))
			room--
		}
	}
	slices.SortFunc(list, func(a, b Status) int { return a.Tick.Compare(b.Tick) })
	return list
}

// Rerunnable is List for the ticks that can be rerun.
func (e *Entries) Rerunnable(now time.Time) []Status {
	return e.List(slices.DeleteFunc(e.Groups(now), func(g Group) bool { return !g.Rerunnable }), now)
}
