package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file keeps the outstanding ticks that have no room in the States, and counts those that have no room here either.

// Backlog has the states of earlier outstanding ticks, in sorted series that do not overlap. None of those ticks is
// in the States or has a listed run, so the ticks of a series differ only in what operators have done. See Entries.Groups.
type Backlog []Series

// The size of a backlog counts the steps of its series, and seriesSize for the rest of each. A step takes about 12
// bytes, so the limit is about 8 KiB: 63 series of evenly spaced ticks, or some 600 ticks without a pattern.
const (
	seriesSize     = 10
	maxBacklogSize = 700
)

func (s Series) size() int { return seriesSize + len(s.Steps) }

func (b Backlog) size() (size int) {
	for _, s := range b {
		size += s.size()
	}
	return size
}

// find returns the state of tick, or nil.
func (b Backlog) find(tick time.Time) *State {
	i, _ := slices.BinarySearchFunc(b, tick.Add(1), Series.compare)
	if i == 0 || !b[i-1].has(tick) {
		return nil
	}
	state := b[i-1].State
	state.Tick = tick.UTC()
	return &state
}

// split is Series.split for all series.
func (b Backlog) split(cuts ...time.Time) (parts Backlog) {
	for _, s := range b {
		parts = append(parts, s.split(cuts...)...)
	}
	return parts
}

func (b Backlog) without(tick time.Time) Backlog {
	return slices.DeleteFunc(b.split(tick, tick.Add(1)), func(s Series) bool { return s.Tick.Equal(tick) })
}

// with adds the state of a tick that b does not have.
func (b Backlog) with(state State) Backlog {
	b = b.split(state.Tick)
	i, _ := slices.BinarySearchFunc(b, state.Tick, Series.compare)
	if i > 0 && b[i-1].extend(state) {
		return b
	}
	return slices.Insert(b, i, Series{State: state})
}

// leaveBacklog removes tick from the backlog. Its state moves to the States, unless those have a later one.
func (h *History) leaveBacklog(tick time.Time) {
	state := h.Backlog.find(tick)
	if state == nil {
		return
	}
	h.Backlog = h.Backlog.without(tick)
	if h.States.find(tick) == nil {
		h.States = h.States.with(*state)
	}
}

// TakeEarlierSkips returns the ticks that the writer has just found to be skipped, and that have had no room in the States.
// Their number is not set. The history forgets them, unless the writer calls AddToBacklog or Drop.
func (h *History) TakeEarlierSkips() (skips []Skip) {
	skips, h.earlierSkips = h.earlierSkips, nil
	return skips
}

// AddToBacklog adds the ticks of skip that no pause covers. Where plan.Count stops at its limit, it drops the rest.
func (h *History) AddToBacklog(p plan.Plan, skip Skip, pause *Pause) {
	if skip.First.IsZero() || skip.First.After(skip.Last) {
		return
	}
	first := State{Tick: skip.First, Keep: h.Keep(p, skip.Last), Outcome: string(skip.Reason)}
	found := seriesOf(p, first, plan.Count(p, skip.First, skip.Last))
	if last := found[len(found)-1].last(); last.Before(skip.Last) && !(pause.WasActive(last) && pause.WasActive(skip.Last)) {
		h.Drop(p, p.Next(last).UTC(), skip.Last)
	}

	found = slices.DeleteFunc(found.split(pause.bounds()...), func(s Series) bool { return pause.WasActive(s.Tick) })
	h.Backlog = slices.Concat(h.Backlog, found)
	slices.SortFunc(h.Backlog, func(a, b Series) int { return a.compare(b.Tick) })
}

// seriesOf returns n ticks of p that have the state first, beginning with its tick.
func seriesOf(p plan.Plan, first State, n int) Backlog {
	if period, ok := p.(plan.Every); ok {
		return Backlog{{State: first, More: n - 1, Steps: []time.Duration{time.Duration(period)}}}
	}
	all, state := Backlog{{State: first}}, first
	for range n - 1 {
		state.Tick = p.Next(state.Tick).UTC()
		if !all[len(all)-1].extend(state) {
			all = append(all, Series{State: state})
		}
	}
	return all
}

// Drop counts the ticks of p from first to last as dropped, if there are any.
func (h *History) Drop(p plan.Plan, first, last time.Time) {
	if !first.After(last) {
		h.justDropped.add(Dropped{plan.Count(p, first, last), first, last})
	}
}

// Dropped counts outstanding ticks that the history has had no room for.
type Dropped struct {
	Ticks int       `json:"ticks"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

func (d *Dropped) add(more Dropped) {
	if more.Ticks == 0 {
		return
	}
	if d.Ticks == 0 || more.First.Before(d.First) {
		d.First = more.First
	}
	if more.Last.After(d.Last) {
		d.Last = more.Last
	}
	d.Ticks += more.Ticks
}

// Dropped returns the dropped ticks, unless an operator has dismissed them.
func (e *Entries) Dropped() Dropped {
	dropped, dismissed := e.History.Dropped, e.Actions.Dropped
	if dropped == dismissed { // Stored times are in UTC, so they are comparable.
		return Dropped{}
	}
	return dropped
}

// NeedsRoom reports whether a writer must call MakeRoom.
func (h *History) NeedsRoom() bool {
	return h.Backlog.size() > maxBacklogSize || h.justDropped.Ticks > 0
}

// MakeRoom drops series until the backlog is within its limit, and counts their outstanding ticks. It begins with the
// series that have the fewest of those, and among them with the oldest. It keeps the latest, which may be about to grow.
func (e *Entries) MakeRoom(now time.Time) {
	h := &e.History
	h.Dropped = e.Dropped()
	h.Dropped.add(h.justDropped)
	h.justDropped = Dropped{}

	cuts := e.cuts(now)
	losses := map[time.Time]Dropped{}
	for _, s := range h.Backlog {
		var loss Dropped
		for _, part := range s.split(cuts...) {
			if e.Status(part.Tick, now).Outstanding {
				loss.add(Dropped{part.len(), part.Tick, part.last()})
			}
		}
		losses[s.Tick] = loss
	}

	candidates := slices.Clone(h.Backlog[:max(len(h.Backlog)-1, 0)])
	slices.SortStableFunc(candidates, func(a, b Series) int { return cmp.Compare(losses[a.Tick].Ticks, losses[b.Tick].Ticks) })
	for excess := h.Backlog.size() - maxBacklogSize; excess > 0; candidates = candidates[1:] {
		excess -= candidates[0].size()
		h.Dropped.add(losses[candidates[0].Tick])
		delete(losses, candidates[0].Tick)
	}
	h.Backlog = slices.DeleteFunc(h.Backlog, func(s Series) bool {
		_, isKept := losses[s.Tick]
		return !isKept
	})
}
