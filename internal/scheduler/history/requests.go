package history

import (
	"slices"
	"time"
)

// This file has an operator's requests and dismissals, and says what they mean for a tick. Operators never write the
// history, since the write of a node would undo theirs.

// Request asks for one more run of a tick that has failed or was skipped. Each tick has an entry for that.
type Request struct {
	Version int64 `json:"-"` // the time of the request in microseconds; 0 if nothing is stored

	Tick    time.Time `json:"tick"`
	Attempt int       `json:"attempt"` // the one that has failed; 0 if the tick was skipped
}

// Names reports whether r is for the last attempt of a tick.
func (r Request) Names(s Status) bool { return r.Tick.Equal(s.Tick) && r.Attempt == s.Attempt }

// Actions is the entry that an operator writes last, whatever else it has written. So a node reads the requests for
// single ticks only when its version has changed.
type Actions struct {
	Request // the last one. Unless its tick has an entry too, it lapses at the next tick

	Dismissed []Request      `json:"dismissed,omitempty"`
	Extra     []ExtraRequest `json:"extra,omitempty"`
}

// ExtraRequest is for a tick that nobody has missed, so that the history need not know it: one that has succeeded, or the
// TickBeforeJob. It stays after its run, and then shows that this was a repeat.
type ExtraRequest struct {
	Request
	Succeeded bool      `json:"succeeded,omitempty"`
	Previous  int       `json:"previous,omitempty"` // the attempt of an earlier repeat's request, which a withdrawal restores
	At        time.Time `json:"at"`
	Until     time.Time `json:"until"` // when the job forgets the tick, and could no longer tell that the run has happened
}

// MaxExtra bounds the size of the Actions.
const MaxExtra = 30

// ExtraFor returns the extra request for tick, or nil.
func (a *Actions) ExtraFor(tick, now time.Time) *ExtraRequest {
	for i, r := range a.Extra {
		if r.Tick.Equal(tick) && now.Before(r.Until) {
			return &a.Extra[i]
		}
	}
	return nil
}

// Entries is all that is stored about a job, apart from its locks and the records of its ticks.
type Entries struct {
	History  History
	Pause    Pause
	Actions  Actions
	Requests []Request // those of single ticks, as far as they were read
}

// Status is History.Status with what operators have done.
func (e *Entries) Status(tick, now time.Time) Status {
	s := e.History.Status(tick, now)
	if (s.Skip == Missed || s.Skip == Overlap) && e.Pause.WasActive(tick) { // No node has seen that pause.
		s.Skip, s.Outstanding = Paused, false
	}
	names := func(r Request) bool { return r.Names(s) }
	if s.Rerunnable && slices.ContainsFunc(e.Actions.Dismissed, names) {
		s.Dismissed, s.Outstanding, s.AwaitsTakeover = true, false, false
	}

	extra := e.Actions.ExtraFor(tick, now)
	switch i := slices.IndexFunc(e.Requests, names); {
	case extra != nil && s.Outcome == Succeeded && extra.Names(s):
		s.Rerunnable, s.RequestedAt = true, extra.At
	case extra != nil && !s.HasBegun():
		s.Run = extra.lastAttempt()
		s.Rerunnable, s.Outstanding, s.RequestedAt = true, false, extra.At
	case !s.Rerunnable:
	case i >= 0 && now.Sub(e.Requests[i].time()) < s.keep: // The record of its run would last that long.
		s.RequestedAt = e.Requests[i].time()
	case names(e.Actions.Request) && tick.Equal(e.History.LatestRerunnable(now)):
		s.RequestedAt = e.Actions.time()
	}
	return s
}

func (r Request) time() time.Time { return time.UnixMicro(r.Version).UTC() }

func (r ExtraRequest) lastAttempt() Run {
	if r.Succeeded {
		return Run{Tick: r.Tick, Attempt: r.Attempt, Outcome: Succeeded, Final: true}
	}
	return Run{Tick: r.Tick, Outcome: Skipped, Skip: BeforeJob}
}

// Rerunnable returns the status of each tick that can be rerun, the oldest first.
func (e *Entries) Rerunnable(now time.Time) []Status {
	var ticks []time.Time
	for _, s := range e.History.States {
		ticks = append(ticks, s.Tick)
	}
	for _, r := range e.Actions.Extra {
		ticks = append(ticks, r.Tick)
	}
	slices.SortFunc(ticks, time.Time.Compare)

	var all []Status
	for _, tick := range slices.CompactFunc(ticks, time.Time.Equal) {
		if s := e.Status(tick, now); s.Rerunnable {
			all = append(all, s)
		}
	}
	return all
}

// AddRequest notes a request for the rerun of s, which gets an entry of its own.
func (a *Actions) AddRequest(s Status) {
	a.Tick, a.Attempt = s.Tick, s.Attempt
	a.Dismissed = slices.DeleteFunc(a.Dismissed, func(r Request) bool { return r.Tick.Equal(s.Tick) })
}

// AddExtra adds r, in place of an earlier request for its tick.
func (a *Actions) AddExtra(r ExtraRequest) {
	a.Dismissed = slices.DeleteFunc(a.Dismissed, func(o Request) bool { return o.Tick.Equal(r.Tick) })
	a.Extra = append(slices.DeleteFunc(a.Extra, func(o ExtraRequest) bool { return o.Tick.Equal(r.Tick) }), r)
}

// Withdraw removes any request for s that has not been served, apart from the entry of its tick.
func (a *Actions) Withdraw(s Status) {
	if a.Names(s) {
		a.Tick, a.Attempt = time.Time{}, 0
	}
	switch i := slices.IndexFunc(a.Extra, func(r ExtraRequest) bool { return r.Names(s) }); {
	case i < 0:
	case a.Extra[i].Previous > 0:
		a.Extra[i].Attempt, a.Extra[i].Previous = a.Extra[i].Previous, 0
	default:
		a.Extra = slices.Delete(a.Extra, i, i+1)
	}
}

// Dismiss notes that the last attempt of s needs no rerun.
func (a *Actions) Dismiss(s Status) {
	a.Dismissed = append(a.Dismissed, Request{Tick: s.Tick, Attempt: s.Attempt})
}

// Prune removes what no longer applies to a tick of h.
func (a *Actions) Prune(h *History, now time.Time) {
	a.Extra = slices.DeleteFunc(a.Extra, func(r ExtraRequest) bool { return !now.Before(r.Until) })
	a.Dismissed = slices.DeleteFunc(a.Dismissed, func(r Request) bool {
		s := h.Status(r.Tick, now)
		return !s.Rerunnable || !r.Names(s)
	})
}

// Refusal says why an action does not apply to a tick.
type Refusal struct {
	Text string // follows the name of the job
	Tick Status // the first that the action has selected, if any
}

func (r *Refusal) Error() string { return r.Text }
