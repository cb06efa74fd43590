package watch

import (
	"time"

	"github.com/pawl-lock/pawl"
)

// JobJSON is a job in the JSON of the command line and the web UI. A run or a time that does not exist is null.
type JobJSON struct {
	Backend     string     `json:"store,omitempty"`
	Name        string     `json:"name"`
	State       string     `json:"state"`
	Failing     bool       `json:"failing"`
	Overdue     bool       `json:"overdue"`
	Running     *runJSON   `json:"running"`
	Last        *runJSON   `json:"last"`
	LastSuccess *runJSON   `json:"last_success"`
	Next        *time.Time `json:"next"`

	LastFailure      *runJSON   `json:"last_failure"`
	Recent           []*runJSON `json:"recent"`
	Pause            *pauseJSON `json:"pause"`
	OutstandingTicks []*runJSON `json:"outstanding_ticks"`
	Rerunnable       *runJSON   `json:"rerunnable"`
	RerunRequested   bool       `json:"rerun_requested"` // only of the latest tick
	Expression       string     `json:"expression,omitempty"`
	Zone             string     `json:"zone,omitempty"`
	External         bool       `json:"external"`

	RerunnableTicks []*runJSON `json:"rerunnable_ticks"`

	Outstanding int          `json:"outstanding"` // OutstandingTicks may list only a part
	Dropped     *droppedJSON `json:"dropped"`
}

type droppedJSON struct {
	Ticks int       `json:"ticks"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

type pauseJSON struct {
	By     string    `json:"by"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
}

type runJSON struct {
	Tick      time.Time `json:"tick"`
	Started   time.Time `json:"started,omitzero"`
	Duration  float64   `json:"duration_seconds"`
	Node      string    `json:"node"`
	Attempt   int       `json:"attempt"`
	Outcome   string    `json:"outcome"`
	Error     string    `json:"error,omitempty"`
	Skipped   int       `json:"skipped,omitempty"`
	Abandoned bool      `json:"abandoned,omitempty"`

	SkipReason     pawl.SkipReason `json:"skip_reason,omitempty"`
	NextAttempt    time.Time       `json:"next_attempt,omitzero"`
	RerunRequested bool            `json:"rerun_requested,omitempty"`
	RequestedAt    time.Time       `json:"requested_at,omitzero"`
	Outstanding    bool            `json:"outstanding,omitempty"`
	Dismissed      bool            `json:"dismissed,omitempty"`
}

// JSON returns the job in the form that is encoded.
func (j *Job) JSON() JobJSON {
	out := JobJSON{Name: j.Name, State: j.State(), Failing: j.Failing, Overdue: j.Overdue != "",
		Running: runJSONOf(j.Running), Last: runJSONOf(j.Last), LastSuccess: runJSONOf(j.LastSuccess),
		LastFailure: runJSONOf(j.LastFailure), Recent: runsJSONOf(j.Recent()), Rerunnable: runJSONOf(j.Rerunnable),
		OutstandingTicks: runsJSONOf(j.OutstandingTicks()), RerunnableTicks: runsJSONOf(j.RerunnableTicks()),
		RerunRequested: j.RerunRequested, External: j.External, Expression: j.Expression, Zone: j.Zone,
		Outstanding: j.Outstanding}
	if t := j.Ticks; t.Dropped > 0 {
		out.Dropped = &droppedJSON{t.Dropped, t.FirstDropped, t.LastDropped}
	}
	if p := j.Pause; p != nil {
		out.Pause = &pauseJSON{By: p.By, Reason: p.Reason, Since: p.Since}
	}
	if j.Backend != nil {
		out.Backend = j.Backend.Name
	}
	if !j.Next.IsZero() {
		out.Next = &j.Next
	}
	return out
}

// runsJSONOf never returns nil, so that an empty list is not null.
func runsJSONOf(runs []pawl.JobRun) []*runJSON {
	out := []*runJSON{}
	for _, r := range runs {
		out = append(out, runJSONOf(&r))
	}
	return out
}

func runJSONOf(r *pawl.JobRun) *runJSON {
	if r == nil {
		return nil
	}
	return &runJSON{Tick: r.Tick, Started: r.Started, Duration: r.Duration.Seconds(), Node: r.Node, Attempt: r.Attempt,
		Outcome: r.Outcome, Error: r.Error, Skipped: r.Skipped, Abandoned: r.Abandoned, SkipReason: r.SkipReason,
		NextAttempt: r.NextAttempt, RerunRequested: r.RerunRequested, RequestedAt: r.RequestedAt,
		Outstanding: r.Outstanding, Dismissed: r.Dismissed}
}
