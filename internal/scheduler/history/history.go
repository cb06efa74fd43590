// Package history has the stored formats of a scheduled job, and the rules for changing them. It does no I/O.
//
// The nodes of a job write its [History], and operators write the [Pause], the [Actions] and each [Request] for a rerun.
// None of them excludes anything: only the Once of a tick and the job's mutex do.
package history

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// The outcomes of a run. They are a stored format, and pawl.JobRun explains them.
const (
	Running     = "running"
	Succeeded   = "succeeded"
	Failed      = "failed"
	Panicked    = "panicked"
	Interrupted = "interrupted"
	Lost        = "lost"
	Died        = "died"

	// These are never stored as the outcome of a run.
	Unknown    = "" // the history does not know the tick
	Skipped    = "skipped"
	NotStarted = "not started" // the locks were acquired, but the function was not called
)

const (
	MaxText = 512 // bytes of an error, or of the reason for a pause
	MaxWho  = 128 // bytes of the name of a node or an operator

	maxOlderText  = 128 // bytes of an error that is not the latest
	maxRecent     = 10  // runs that have ended, and series of skipped ticks
	maxUnfinished = 8   // ticks whose attempts are counted at one time
)

// Caller is the method of pawl.Schedule through which a job is run.
type Caller string

const (
	ByRun     Caller = ""
	ByRunTick Caller = "tick"
	ByTry     Caller = "try"
)

// History is what the nodes of a job report.
type History struct {
	Version int64 `json:"-"` // 0 if nothing is stored

	Running    *Run          `json:"running,omitempty"`
	Last       *Run          `json:"last,omitempty"`
	Success    *Run          `json:"success,omitempty"`
	Next       time.Time     `json:"next,omitzero"`
	Jitter     time.Duration `json:"jitter,omitempty"`
	Unfinished []Count       `json:"unfinished,omitempty"` // the one that was started last is last

	// A stored history may lack these fields, so their absence must never cause a run.
	Earlier    []Run     `json:"earlier,omitempty"` // the runs before Last, the latest first
	OldFailure *Run      `json:"failure,omitempty"` // the last failure that has left Earlier
	Skips      []Skip    `json:"skips,omitempty"`   // the latest first
	Period     Period    `json:"period,omitzero"`   // of the last writer's plan, when it wrote
	Pending    time.Time `json:"pending,omitzero"`  // the first tick of that plan that was neither started nor skipped
	Caller     Caller    `json:"caller,omitempty"`

	// These are only shown. They may be missing too.
	Expression string `json:"expression,omitempty"`
	Zone       string `json:"zone,omitempty"`

	// See Lifetimes for what the absence of this field means.
	Records []Lifetime `json:"records,omitempty"`

	// A writer that does not know these fields drops them, so they are never out of date.
	States     States          `json:"states,omitzero"`
	Gaps       []time.Duration `json:"gaps,omitempty"`        // between the ticks from Pending on; the last one repeats, and 0 ends the plan
	Before     *State          `json:"before,omitempty"`      // see TickBeforeJob
	SkipMissed *bool           `json:"skip_missed,omitempty"` // the option of the last writer
	Backlog    Backlog         `json:"backlog,omitempty"`
	Dropped    Dropped         `json:"dropped,omitzero"`

	earlierSkips []Skip  // see TakeEarlierSkips
	justDropped  Dropped // MakeRoom adds these to Dropped
}

// Run is one run of the job's function.
type Run struct {
	Hold     string        `json:"hold"` // the ID of its hold on the job's mutex
	Tick     time.Time     `json:"tick"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"ns,omitempty"`
	Node     string        `json:"node"`
	Attempt  int           `json:"attempt"`
	Outcome  string        `json:"outcome"`
	Error    string        `json:"error,omitempty"`

	// A stored run may lack these.
	Rerun     int  `json:"rerun,omitempty"`     // the first attempt of the rerun that it belongs to; 0: none
	Final     bool `json:"final,omitempty"`     // it counts as the run of its tick or rerun, so no node takes that over
	Retryable bool `json:"retryable,omitempty"` // the function returned an error while it had its locks
	Abandoned bool `json:"abandoned,omitempty"` // the function has outlasted the mutex, and has not returned
	Requested bool `json:"requested,omitempty"` // it belongs to a rerun that an operator has requested

	After   int       `json:"after,omitempty"`   // the attempts that its tick had before its record was deleted
	RetryAt time.Time `json:"retry_at,omitzero"` // when its node has planned a retry; only shown

	Origin plan.Origin `json:"origin,omitzero"` // of a run by the command

	Skip SkipReason `json:"-"` // only in the Status of a skipped tick
}

// Count says how often a tick, or one rerun of it, was started without being recorded.
type Count struct {
	Tick   time.Time `json:"tick"`
	Rerun  int       `json:"rerun,omitempty"`
	Starts int       `json:"starts"`
}

// Is reports whether r and o are the same run, perhaps at different stages. o may be nil.
func (r *Run) Is(o *Run) bool {
	return o != nil && r.Hold == o.Hold && r.Tick.Equal(o.Tick) && r.Attempt == o.Attempt
}

// SameClaim reports whether r and o hold the same Once: that of a tick, or of one rerun. o may be nil.
func (r *Run) SameClaim(o *Run) bool { return o != nil && r.Tick.Equal(o.Tick) && r.Rerun == o.Rerun }

// FirstAttempt returns the number of the first attempt under the Once of r.
func (r *Run) FirstAttempt() int { return max(r.Rerun, r.After+1) }

// supersedes reports whether r replaces o, which may be nil, if r has lost the mutex that orders runs.
func (r *Run) supersedes(o *Run) bool { return o == nil || r.Is(o) || r.Started.After(o.Started) }

// isFailure reports whether r, which has ended, is neither a success nor an orderly shutdown.
func (r *Run) isFailure() bool { return r.Outcome != Succeeded && r.Outcome != Interrupted }

// Ended returns the latest runs that have ended, the latest first.
func (h *History) Ended() []Run {
	if h.Last == nil {
		return nil
	}
	return append([]Run{*h.Last}, h.Earlier...)
}

// setEnded replaces the runs that have ended, and bounds their number and size.
func (h *History) setEnded(runs []Run) {
	h.Last, h.Earlier = nil, nil
	afterFailure := false
	latest := latestOf(runs)
	for i, r := range runs {
		if afterFailure {
			r.Error = Truncate(r.Error, maxOlderText)
		}
		afterFailure = afterFailure || r.isFailure()
		switch {
		case i == 0:
			h.Last = &r
		case i < maxRecent, i == latest: // Late runs of older ticks must not displace the state of the job.
			h.Earlier = append(h.Earlier, r)
		case r.isFailure() && r.supersedes(h.OldFailure):
			h.OldFailure = &r
		}
	}
}

// latestOf returns the index of the last run of the latest tick, or 0.
func latestOf(runs []Run) int {
	latest := 0
	for i, r := range runs {
		if r.Tick.After(runs[latest].Tick) && !isFarAhead(r.Tick, runs[0].Started) {
			latest = i
		}
	}
	return latest
}

// endedWithout is Ended without any stage of run.
func (h *History) endedWithout(run Run) []Run {
	return slices.DeleteFunc(h.Ended(), func(r Run) bool { return run.Is(&r) })
}

// LastFailure returns the last run that has failed in any way, or nil.
func (h *History) LastFailure() *Run {
	for _, r := range h.Ended() {
		if r.isFailure() {
			return &r
		}
	}
	return h.OldFailure
}

// Starts returns how many attempts the tick or rerun of run has used.
func (h *History) Starts(run Run) int {
	if i := slices.IndexFunc(h.Unfinished, run.countedBy); i >= 0 {
		return h.Unfinished[i].Starts
	}
	return 0
}

func (r *Run) countedBy(c Count) bool { return c.Tick.Equal(r.Tick) && c.Rerun == r.Rerun }

// setStarts sets how many attempts the tick or rerun of run has used. 0 removes its count.
func (h *History) setStarts(run Run, starts int) {
	h.Unfinished = slices.DeleteFunc(h.Unfinished, run.countedBy)
	if starts > 0 {
		h.Unfinished = append(h.Unfinished, Count{run.Tick, run.Rerun, starts})
	}
	h.Unfinished = h.Unfinished[max(len(h.Unfinished)-maxUnfinished, 0):]
}

// Start adds a run in progress, and counts its attempt.
func (h *History) Start(run Run) {
	h.Running = &run
	h.setStarts(run, run.Attempt-run.FirstAttempt()+1)
}

// Died returns the end of a run in progress whose hold is gone.
func (r Run) Died() Run {
	r.Outcome, r.Error = Died, "the node stopped, or lost its connection to the backend, during the run"
	return r
}

// SetLast makes run the latest, whatever the clocks of other nodes say. No other run has held the mutex since.
func (h *History) SetLast(run Run) {
	h.Running = nil
	h.setEnded(slices.Insert(h.endedWithout(run), 0, run))
	if run.Outcome == Succeeded {
		h.Success = &run
	}
}

// End is the outcome of a run.
type End struct {
	Run
	Recorded bool // the backend has confirmed the record of its tick or rerun
}

// Add adds an outcome to h, which may already have later runs, or this one.
func (h *History) Add(e End) {
	counted := e.Is(h.Running) || e.Is(h.Last) && h.Last.Outcome == Died // its start is stored, and its end is not
	switch {
	case e.Recorded:
		h.setStarts(e.Run, 0)
	case e.Final: // The count tells the next node that the record was never written, and not deleted on purpose.
		h.setStarts(e.Run, max(h.Starts(e.Run), 1))
	case counted && (e.Outcome == Interrupted || e.Outcome == NotStarted):
		h.setStarts(e.Run, h.Starts(e.Run)-1)
	}

	switch {
	case e.Is(h.Running) && e.Outcome == NotStarted:
		h.Running = nil
	case e.Is(h.Running):
		h.SetLast(e.Run)
	case h.Running != nil && e.supersedes(h.Running): // An earlier run cannot still hold the mutex.
		h.SetLast(h.Running.Died())
	}

	if e.Outcome == NotStarted {
		h.setEnded(h.endedWithout(e.Run))
		return
	}
	h.Put(e.Run)
	h.leaveBacklog(e.Tick)
	if state := h.States.find(e.Tick); state != nil { // These were about an earlier run.
		state.Deleted, state.GivenUp = false, false
		if state.Abandoned == e.Attempt && !e.Abandoned {
			state.Abandoned = 0
		}
	}
}

// Put lists a run that has ended, or replaces its earlier outcome.
func (h *History) Put(run Run) {
	h.setEnded(withRun(h.Ended(), run))
	if run.Outcome == Succeeded && run.supersedes(h.Success) {
		h.Success = &run
	}
}

// Unexplained returns the last attempts that have died, and are not known to have a record.
func (h *History) Unexplained() []Run {
	return slices.DeleteFunc(h.lastAttempts(), func(r Run) bool { return r.Outcome != Died || r.Final })
}

// withRun puts run in the place of its earlier stage, or else where its start belongs.
func withRun(runs []Run, run Run) []Run {
	if i := slices.IndexFunc(runs, func(r Run) bool { return run.Is(&r) }); i >= 0 {
		runs[i] = run
		return runs
	}
	if i := slices.IndexFunc(runs, func(r Run) bool { return run.supersedes(&r) }); i >= 0 {
		return slices.Insert(runs, i, run)
	}
	return append(runs, run)
}
