package history

import (
	"slices"
	"time"
)

// This file has an operator's requests and dismissals, and says what they mean for a tick. Operators never write the
// history, since the write of a node would undo theirs.

// Request asks for one more run of a tick that has failed or was skipped. Each tick has an entry for that,
// unless it was requested together with others of the backlog.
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

	Dismissed Ranges         `json:"dismissed,omitempty"`
	Extra     []ExtraRequest `json:"extra,omitempty"`

	// An operator that does not know these fields drops them.
	Requested Ranges  `json:"requested,omitempty"` // also the ticks that have an entry
	Dropped   Dropped `json:"dropped,omitzero"`    // those of the history, when they were dismissed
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

// MaxExtra and MaxRanges bound the size of the Actions.
const (
	MaxExtra  = 30
	MaxRanges = 1000
)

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

// Status is History.Status with what operators have done. A request lapses before the record of its run could expire.
func (e *Entries) Status(tick, now time.Time) Status {
	s := e.History.Status(tick, now)
	if (s.Skip == Missed || s.Skip == Overlap) && e.Pause.WasActive(tick) { // No node has seen that pause.
		s.Skip, s.Outstanding = Paused, false
	}
	names := func(r Request) bool { return r.Names(s) }
	if s.Rerunnable && e.Actions.Dismissed.find(s) != nil {
		s.Dismissed, s.Outstanding, s.AwaitsTakeover = true, false, false
	}

	extra, requested := e.Actions.ExtraFor(tick, now), e.Actions.Requested.find(s)
	switch i := slices.IndexFunc(e.Requests, names); {
	case extra != nil && s.Outcome == Succeeded && extra.Names(s):
		s.Rerunnable, s.RequestedAt = true, extra.At
	case extra != nil && !s.HasBegun():
		s.Run = extra.lastAttempt()
		s.Rerunnable, s.Outstanding, s.RequestedAt = true, false, extra.At
	case !s.Rerunnable, s.Dismissed:
	case requested != nil && !e.History.hasLapsed(s, requested.At, now):
		s.RequestedAt = requested.At
	case i >= 0 && now.Sub(e.Requests[i].time()) < s.keep:
		s.RequestedAt = e.Requests[i].time()
	case names(e.Actions.Request) && tick.Equal(e.History.LatestRerunnable(now)):
		s.RequestedAt = e.Actions.time()
	}
	return s
}

// MaxRequestExtension is how much longer a request can last while nodes rerun earlier ticks. The record of a run
// that may have served it lasts that much longer too.
const MaxRequestExtension = 24 * time.Hour

// hasLapsed reports whether a request for s has waited too long. The nodes serve the oldest tick first, so a recent rerun of
// an earlier tick shows that they are still going to reach s.
func (h *History) hasLapsed(s Status, requested, now time.Time) bool {
	age := now.Sub(requested)
	isProgress := func(r *Run) bool { return r.Requested && r.Tick.Before(s.Tick) && now.Sub(r.Started) < s.keep }
	return age >= s.keep+MaxRequestExtension || age >= s.keep && h.firstRun(isProgress) == nil
}

// TicksToRead returns the ticks whose entries may have a request that the Actions do not show.
func (e *Entries) TicksToRead(now time.Time) (ticks []time.Time) {
	for _, state := range e.History.States {
		s := e.Status(state.Tick, now)
		isRecent := now.Sub(e.Actions.time()) < s.keep // The actions are written after each request.
		if s.Rerunnable && !s.Dismissed && isRecent && e.Actions.Requested.find(s) == nil {
			ticks = append(ticks, s.Tick)
		}
	}
	if run := e.History.Running; run != nil { // A takeover may end with the attempt that a request names.
		ticks = append(ticks, run.Tick)
	}
	return ticks
}

func (r Request) time() time.Time { return time.UnixMicro(r.Version).UTC() }

func (r ExtraRequest) lastAttempt() Run {
	if r.Succeeded {
		return Run{Tick: r.Tick, Attempt: r.Attempt, Outcome: Succeeded, Final: true}
	}
	return Run{Tick: r.Tick, Outcome: Skipped, Skip: BeforeJob}
}

// AddRequest notes a request for the rerun of g. If that is one tick, it also gets an entry of its own.
func (a *Actions) AddRequest(g Group, now time.Time) {
	if g.Len() == 1 {
		a.Tick, a.Attempt = g.Tick, g.Attempt
	}
	a.Dismissed = a.Dismissed.without(g)
	a.Requested = append(a.Requested.without(g), rangeOf(g, now.Truncate(time.Microsecond)))
}

// AddExtra adds r, in place of an earlier request for its tick.
func (a *Actions) AddExtra(r ExtraRequest) {
	g := Group{Status: Status{Run: Run{Tick: r.Tick}}}
	a.Dismissed, a.Requested = a.Dismissed.without(g), a.Requested.without(g)
	a.Extra = append(slices.DeleteFunc(a.Extra, func(o ExtraRequest) bool { return o.Tick.Equal(r.Tick) }), r)
}

// Withdraw removes any request for g that has not been served, apart from the entry of its tick.
func (a *Actions) Withdraw(g Group) {
	if a.Names(g.Status) {
		a.Tick, a.Attempt = time.Time{}, 0
	}
	a.Requested = a.Requested.without(g)
	switch i := slices.IndexFunc(a.Extra, func(r ExtraRequest) bool { return r.Names(g.Status) }); {
	case i < 0:
	case a.Extra[i].Previous > 0:
		a.Extra[i].Attempt, a.Extra[i].Previous = a.Extra[i].Previous, 0
	default:
		a.Extra = slices.Delete(a.Extra, i, i+1)
	}
}

// Dismiss notes that the last attempts of g need no rerun.
func (a *Actions) Dismiss(g Group) {
	a.Dismissed = append(a.Dismissed.without(g), rangeOf(g, time.Time{}))
}

// PruneActions removes what no longer applies to a tick.
func (e *Entries) PruneActions(now time.Time) {
	a := &e.Actions
	a.Extra = slices.DeleteFunc(a.Extra, func(r ExtraRequest) bool { return !now.Before(r.Until) })
	groups := e.Groups(now)
	a.Dismissed = a.Dismissed.rebuilt(groups, func(s Status) bool { return s.Dismissed })
	a.Requested = a.Requested.rebuilt(groups, func(s Status) bool { return s.IsRequested() })
}

// Refusal says why an action does not apply to a tick.
type Refusal struct {
	Text string // follows the name of the job
	Tick Status // the first that the action has selected, if any
}

func (r *Refusal) Error() string { return r.Text }
