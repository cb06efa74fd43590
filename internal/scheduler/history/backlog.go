package history

import (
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

// IsTooLarge reports whether a writer must call MakeRoom.
func (b Backlog) IsTooLarge() bool { return b.size() > maxBacklogSize }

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

// KeepEarlierSkips adds the ticks to the backlog that the writer has just found to be skipped, and that have had no room in
// the States. It leaves out those of a pause. A writer with SkipMissed does not call it.
func (h *History) KeepEarlierSkips(p plan.Plan, pause *Pause) {
	for _, skip := range h.earlierSkips {
		found := seriesOf(p, skip, State{Tick: skip.First, Keep: h.Keep(p, skip.Last), Outcome: string(skip.Reason)})
		rest := p.Next(found[len(found)-1].last()).UTC()
		if !rest.IsZero() && !rest.After(skip.Last) && !(pause.WasActive(rest) && pause.WasActive(skip.Last)) {
			h.Dropped.add(rest, skip.Last, plan.Count(p, rest, skip.Last))
		}

		found = slices.DeleteFunc(found.split(pause.bounds()...), func(s Series) bool { return pause.WasActive(s.Tick) })
		h.Backlog = slices.Concat(h.Backlog, found)
	}
	slices.SortFunc(h.Backlog, func(a, b Series) int { return a.compare(b.Tick) })
	h.earlierSkips = nil
}

// seriesOf returns the first skip.Ticks ticks of skip. Those are all, unless plan.Count has stopped at its limit.
func seriesOf(p plan.Plan, skip Skip, first State) Backlog {
	if period, ok := p.(plan.Every); ok {
		return Backlog{{State: first, More: skip.Ticks - 1, Steps: []time.Duration{time.Duration(period)}}}
	}
	all, state := Backlog{{State: first}}, first
	for range skip.Ticks - 1 {
		state.Tick = p.Next(state.Tick).UTC()
		if !all[len(all)-1].extend(state) {
			all = append(all, Series{State: state})
		}
	}
	return all
}

// Dropped counts outstanding ticks that the history has had no room for.
type Dropped struct {
	Ticks int       `json:"ticks"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

func (d *Dropped) add(first, last time.Time, ticks int) {
	if d.Ticks == 0 || first.Before(d.First) {
		d.First = first
	}
	if last.After(d.Last) {
		d.Last = last
	}
	d.Ticks += ticks
}

// Dropped returns the dropped ticks, unless an operator has dismissed them.
func (e *Entries) Dropped() Dropped {
	dropped, dismissed := e.History.Dropped, e.Actions.Dropped
	if dropped.Ticks == dismissed.Ticks && dropped.Last.Equal(dismissed.Last) {
		return Dropped{}
	}
	return dropped
}

// MakeRoom drops series until the backlog is within its limit: first those without an outstanding tick, and then the
// oldest. It counts the outstanding ticks that it drops.
func (e *Entries) MakeRoom(now time.Time) {
	h, cuts := &e.History, e.cuts()
	h.Dropped = e.Dropped()
	outstanding := func(s Series) []Series {
		return slices.DeleteFunc(s.split(cuts...), func(part Series) bool { return !e.Status(part.Tick, now).Outstanding })
	}

	excess := h.Backlog.size() - maxBacklogSize
	for _, dropsOutstanding := range []bool{false, true} {
		var kept Backlog
		for _, s := range h.Backlog {
			if excess <= 0 || !dropsOutstanding && len(outstanding(s)) > 0 {
				kept = append(kept, s)
				continue
			}
			excess -= s.size()
			for _, part := range outstanding(s) {
				h.Dropped.add(part.Tick, part.last(), part.len())
			}
		}
		h.Backlog = kept
	}
}
