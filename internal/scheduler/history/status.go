package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file says what has become of a tick. Callers need not know which field of a history has that.

// Status is all that a history knows about one tick.
type Status struct {
	// Run is the tick's last attempt, which may be in progress. For a skipped tick it is attempt 0 with the outcome
	// Skipped. If the history does not know the tick, its outcome is Unknown.
	Run

	// Listed says that the history has all fields of that run. Of an older one it keeps only the number and the outcome.
	Listed bool

	// Pending says that the tick is one of the job's plan, and was neither started nor skipped.
	Pending bool

	// Superseded says that a later tick was started, or skipped for another reason than a pause.
	Superseded bool

	// Rerunnable says that the tick has failed, was skipped or interrupted, or has a request that waits for a node.
	Rerunnable bool

	// Outstanding says that the tick has failed, or was skipped although nobody chose that. It stays so during a rerun.
	// A run that awaits a takeover counts only under RunTick, where no node is known to wait for it.
	Outstanding bool

	// Old says that the job remembers the tick only because it is outstanding, or was.
	Old bool

	// AwaitsTakeover says that the run has stopped without finishing the tick, and that a node is to take it over. That ends
	// when the tick is superseded, except for a rerun that an operator has requested.
	AwaitsTakeover bool

	// MayStillRun says that any attempt of the tick was abandoned, and has not returned.
	MayStillRun bool

	// Only Entries.Status sets these.
	Dismissed   bool
	RequestedAt time.Time // of a request that waits for a node, or zero

	keep time.Duration // of its State
}

// IsRequested reports whether a request for the rerun of the tick waits for a node.
func (s *Status) IsRequested() bool { return !s.RequestedAt.IsZero() }

// HasBegun reports whether the tick has had a run.
func (s *Status) HasBegun() bool { return s.Outcome != Unknown && s.Outcome != Skipped }

// Status returns the status of tick at the time now.
func (h *History) Status(tick, now time.Time) Status {
	s := Status{Superseded: h.isSuperseded(tick, now)}
	s.Run, s.Listed = h.lastAttempt(tick)
	s.Pending = h.awaits(tick) && !h.accountsFor(tick)

	state := h.state(tick)
	if state == nil || now.Sub(tick) >= state.Keep && !h.keeps(*state) {
		return s
	}
	s.keep, s.Old = state.Keep, now.Sub(tick) >= state.Keep
	s.MayStillRun = state.Abandoned > 0
	if s.Outcome == Running { // The state is that of the attempt before.
		s.Outstanding = h.keeps(*state) && s.Rerun > 0
		return s
	}

	notYetDue := state.Attempt == 0 && tick.After(now) // An edit has dropped it, but a node with the earlier plan would run it.
	s.Rerunnable = !notYetDue && (state.Outcome != Succeeded || state.Deleted)

	stopped := s.Outcome == Interrupted || s.Outcome == Died || s.Outcome == Lost
	mayBeRecorded := now.Sub(s.Started) >= state.Keep // and that record may have expired
	s.AwaitsTakeover = stopped && !s.Final && !state.GivenUp && !mayBeRecorded && (s.Requested || !s.Superseded)
	s.Outstanding = s.Rerunnable && h.keeps(*state) && (s.Rerun > 0 || !s.AwaitsTakeover || h.Caller == ByRunTick)
	return s
}

// LatestRerunnable returns the latest tick that was run or skipped, if that can be rerun and has not succeeded. Otherwise,
// and while the next tick is due, it returns the zero time.
func (h *History) LatestRerunnable(now time.Time) time.Time {
	next := cmp.Or(h.Period.Next, h.Next)
	if h.Caller == ByTry || !next.IsZero() && !now.Before(next) {
		return time.Time{}
	}
	for _, state := range slices.Backward(h.States) {
		if state.Outcome == string(Edited) || isFarAhead(state.Tick, now) {
			continue
		}
		if s := h.Status(state.Tick, now); s.Rerunnable && s.Outcome != Succeeded && !s.Superseded {
			return state.Tick
		}
		break
	}
	return time.Time{}
}

// lastAttempt returns Status.Run and Status.Listed.
func (h *History) lastAttempt(tick time.Time) (_ Run, listed bool) {
	run, state, series := h.findRun(tick.Equal), h.state(tick), h.skipOf(tick)
	switch {
	case state != nil && (run == nil || run == h.Success && run.Attempt < state.Attempt):
		return state.run(), false
	case run != nil:
		return *run, true
	case series >= 0:
		return Run{Tick: tick.UTC(), Outcome: Skipped, Skip: h.Skips[series].Reason}, false
	}
	return Run{Tick: tick.UTC(), Outcome: Unknown}, false
}

// findRun returns the latest of the runs that h has in full for whose tick f is true, or nil.
func (h *History) findRun(f func(tick time.Time) bool) *Run {
	return h.firstRun(func(r *Run) bool { return f(r.Tick) })
}

// firstRun is findRun for any property of a run.
func (h *History) firstRun(f func(*Run) bool) *Run {
	for _, r := range [...]*Run{h.Running, h.Last} {
		if r != nil && f(r) {
			return r
		}
	}
	for i := range h.Earlier {
		if f(&h.Earlier[i]) {
			return &h.Earlier[i]
		}
	}
	if h.Success != nil && f(h.Success) {
		return h.Success
	}
	return nil
}

// accountsFor reports whether tick is in the list of runs, or in a series of skipped ticks.
func (h *History) accountsFor(tick time.Time) bool {
	return h.findRun(tick.Equal) != nil || h.skipOf(tick) >= 0
}

func (h *History) isSuperseded(tick, now time.Time) bool {
	isLater := func(t time.Time) bool { return t.After(tick) && !isFarAhead(t, now) }
	return h.findRun(isLater) != nil ||
		slices.ContainsFunc(h.Skips, func(s Skip) bool { return s.Reason != Paused && isLater(s.Last) })
}

// isFarAhead reports whether t must be from a node with a wrong clock. Such a time would hide all that follows it.
func isFarAhead(t, now time.Time) bool { return t.Sub(now) > plan.MaxClockSkew }
