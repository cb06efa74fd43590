package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file remembers how ticks have ended, for longer than the list of runs does.

// maxStates bounds the number of States. A job that runs every minute remembers 90 ticks. Earlier outstanding ticks move
// to the Backlog.
const maxStates = 100

// State is the last outcome of a tick. A tick that has succeeded in its first attempt has none.
type State struct {
	Tick    time.Time     `json:"tick"`
	Keep    time.Duration `json:"ns"`                // how long after the tick the state lasts
	Attempt int           `json:"attempt,omitempty"` // 0: it was skipped
	Outcome string        `json:"outcome"`           // of that attempt, or a SkipReason

	Settled bool `json:"settled,omitempty"`  // it needs no rerun: SkipMissed has skipped it, or its function has returned nil
	Deleted bool `json:"deleted,omitempty"`  // it has succeeded, but an operator of 2392d8fb has deleted its record
	GivenUp bool `json:"given_up,omitempty"` // its run has not finished, and no idle node takes it over

	Abandoned int `json:"abandoned,omitempty"` // an attempt that was Run.Abandoned and has not returned; 0: none
}

func (s State) compare(tick time.Time) int { return s.Tick.Compare(tick) }

// run returns what s knows about the last attempt.
func (s State) run() Run {
	if s.Attempt == 0 {
		return Run{Tick: s.Tick, Outcome: Skipped, Skip: SkipReason(s.Outcome)}
	}
	return Run{Tick: s.Tick, Attempt: s.Attempt, Outcome: s.Outcome, Final: true}
}

// States are sorted by tick.
type States []State

// find returns the state of tick, or nil.
func (all States) find(tick time.Time) *State {
	if i, found := slices.BinarySearchFunc(all, tick, State.compare); found {
		return &all[i]
	}
	return nil
}

// with adds s, or replaces the state of its tick.
func (all States) with(s State) States {
	i, found := slices.BinarySearchFunc(all, s.Tick, State.compare)
	if found {
		all[i] = s
		return all
	}
	return slices.Insert(all, i, s)
}

// state returns the state of tick from the States or the Backlog, or nil.
func (h *History) state(tick time.Time) *State {
	if s := h.States.find(tick); s != nil {
		return s
	}
	return h.Backlog.find(tick)
}

// Remember adds the outcomes of the listed runs to the states, and drops those that are too old or have no room. A writer
// calls it after its changes, and a reader after it has read h. p is the plan, or nil if the caller has none.
func (h *History) Remember(p plan.Plan, now time.Time) {
	if h.States == nil {
		h.States = States{}
		h.rememberSkips(p, now)
	}

	h.Backlog = slices.DeleteFunc(h.Backlog.split(now.Add(plan.MaxClockSkew+1)), func(s Series) bool {
		return !h.keeps(s.State) || isFarAhead(s.Tick, now)
	})
	for _, s := range h.States {
		h.leaveBacklog(s.Tick)
	}
	if h.Running != nil {
		h.leaveBacklog(h.Running.Tick)
	}

	for _, r := range h.lastAttempts() {
		h.leaveBacklog(r.Tick)
		known := h.States.find(r.Tick)
		switch {
		case known != nil && known.Deleted && r.Outcome == Succeeded:
		case r.Outcome == Succeeded && r.Attempt == 1 && r.Rerun == 0:
			h.States = slices.DeleteFunc(h.States, func(s State) bool { return s.Tick.Equal(r.Tick) })
		case known == nil || known.Attempt != r.Attempt || known.Outcome != r.Outcome, r.Outcome == Lost && r.Final:
			s := State{Tick: r.Tick, Attempt: r.Attempt, Outcome: r.Outcome, Settled: r.Outcome == Lost && r.Final}
			if known != nil {
				s.Abandoned = known.Abandoned
			}
			h.States = h.States.with(s)
		}
	}
	for _, r := range h.Ended() {
		if s := h.States.find(r.Tick); s != nil && r.Abandoned {
			s.Abandoned = r.Attempt
		}
	}

	for i, s := range h.States {
		if s.Keep == 0 {
			h.States[i].Keep = h.Keep(p, s.Tick)
		}
	}
	h.States = slices.DeleteFunc(h.States, func(s State) bool {
		wrongClock := isFarAhead(s.Tick, now) && s.Outcome != string(Edited)
		return wrongClock || now.Sub(s.Tick) >= s.Keep && !h.keeps(s)
	})
	h.trimStates()
	if s := h.Before; s != nil && (now.Sub(s.Tick) >= s.Keep || h.knows(s.Tick)) {
		h.Before = nil
	}
}

// keeps reports whether the tick of s has failed, or was skipped although nobody chose that. Such a state does not expire.
func (h *History) keeps(s State) bool {
	isChosen := s.Outcome == string(Paused) || s.Outcome == string(BeforeJob)
	return s.Outcome != Succeeded && !isChosen && !s.Settled && h.Caller != ByTry
}

// splitStates returns the states that h keeps, and the others.
func (h *History) splitStates() (kept, others States) {
	for _, s := range h.States {
		if h.keeps(s) {
			kept = append(kept, s)
		} else {
			others = append(others, s)
		}
	}
	return kept, others
}

// trimStates moves the oldest outstanding ticks that have no room to the backlog, and drops the oldest of the others.
func (h *History) trimStates() {
	kept, others := h.splitStates()
	excess := max(len(kept)-maxStates, 0)
	var listed States
	for _, s := range kept[:excess] {
		if h.findRun(s.Tick.Equal) != nil {
			listed = append(listed, s)
			continue
		}
		s.GivenUp = false // It matters only for a listed run.
		h.Backlog = h.Backlog.with(s)
	}
	kept = append(listed, kept[excess:]...)

	for len(others) > RememberedTicks && (len(kept)+len(others) > maxStates || len(others.evenSeries()) > maxSeries) {
		others = others[1:]
	}
	if len(kept)+len(others) < len(h.States) {
		h.States = slices.Concat(kept, others)
		slices.SortFunc(h.States, func(a, b State) int { return a.compare(b.Tick) })
	}
}

// MayHaveDropped reports whether the state of tick may have made room for later ones.
func (h *History) MayHaveDropped(tick time.Time) bool {
	_, others := h.splitStates()
	isFull := len(others) >= RememberedTicks && (len(h.States) >= maxStates || len(others.evenSeries()) >= maxSeries)
	return isFull && tick.Before(others[0].Tick) || !tick.Before(h.Dropped.First) && !tick.After(h.Dropped.Last)
}

// NewSkips returns the states of the ticks that a writer has just found to be skipped, without knowing that anybody chose
// that. The writer may correct them.
func (h *History) NewSkips() (skips []*State) {
	for i, s := range h.States {
		if s.Keep == 0 && s.Attempt == 0 && h.keeps(s) {
			skips = append(skips, &h.States[i])
		}
	}
	return skips
}

// SettleSkips notes whether the writer has the option SkipMissed. It applies to the ticks that it has just stored as
// skipped, and to all if the last writer has not stored its option.
func (h *History) SettleSkips(skipMissed bool) {
	for i, s := range h.States {
		isNew := s.Keep == 0 || h.SkipMissed == nil
		if isNew && (s.Outcome == string(Missed) || s.Outcome == string(Overlap)) {
			h.States[i].Settled = skipMissed
		}
	}
	h.SkipMissed = &skipMissed
}

// rememberSkips derives states from the series of skipped ticks, for a history that was stored without states.
func (h *History) rememberSkips(p plan.Plan, now time.Time) {
	for _, skip := range h.Skips {
		ticks := []time.Time{skip.First, skip.Last}
		if p != nil && plan.Has(p, skip.First) && plan.Count(p, skip.First, skip.Last) == skip.Ticks {
			ticks = lastTicks(p, skip)
		}
		for _, tick := range ticks {
			if h.ListsRunsOf(tick, now) { // Otherwise it may have been rerun.
				h.States = h.States.with(State{Tick: tick, Outcome: string(skip.Reason)})
			}
		}
	}
}

// lastTicks returns as many ticks of a series as can have a state.
func lastTicks(p plan.Plan, skip Skip) []time.Time {
	ticks := []time.Time{skip.Last}
	for len(ticks) < min(skip.Ticks, maxStates) {
		tick := plan.Last(p, ticks[len(ticks)-1].Add(-1)).UTC()
		if tick.Before(skip.First) {
			break
		}
		ticks = append(ticks, tick)
	}
	return ticks
}

// lastAttempts returns the last ended run of each tick that has a listed one.
func (h *History) lastAttempts() []Run {
	var last []Run
	for _, r := range h.Ended() {
		if !slices.ContainsFunc(last, func(o Run) bool { return o.Tick.Equal(r.Tick) }) {
			last = append(last, r)
		}
	}
	return last
}

func (h *History) knows(tick time.Time) bool {
	return h.state(tick) != nil || h.accountsFor(tick)
}

// TickBeforeJob returns the last tick of the plan before the job began, or the zero time. Nobody has missed that tick, so
// it has no state, but an operator may request it. Unless a node has stored it, it is known only until the job's first tick.
func (h *History) TickBeforeJob() time.Time {
	switch tick := h.Period.Tick; {
	case h.Before != nil:
		return h.Before.Tick
	case h.Running == nil && h.Last == nil && len(h.Skips) == 0 && !h.awaits(tick) && !h.knows(tick):
		return tick
	}
	return time.Time{}
}

// KeepTickBeforeJob stores tick, which has no record, if it is the TickBeforeJob.
func (h *History) KeepTickBeforeJob(p plan.Plan, tick time.Time) {
	if !tick.IsZero() && tick.Equal(h.TickBeforeJob()) {
		h.Before = &State{Tick: tick.UTC(), Keep: h.Keep(p, tick), Outcome: string(BeforeJob)}
	}
}

// FirstTick returns the oldest tick that the job has run, skipped or waited for. It is zero if that is not known.
func (h *History) FirstTick() time.Time {
	ticks := []time.Time{cmp.Or(h.Pending, h.Next)}
	for _, l := range h.Lifetimes() {
		ticks = append(ticks, l.First)
	}
	for _, s := range h.Skips {
		ticks = append(ticks, s.First)
	}
	return slices.MinFunc(ticks, time.Time.Compare)
}

// GiveUp notes that the tick of run has failed, unless it has had another run since.
func (h *History) GiveUp(run Run) {
	if state := h.States.find(run.Tick); state != nil && run.Is(h.findRun(run.Tick.Equal)) {
		state.GivenUp = true
	}
}
