package watch

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Job is the history of a schedule with its assessment. The command line, the web UI and the metrics all use it, so
// they agree.
type Job struct {
	pawl.Job
	Backend *Backend // nil outside a Board
	Failing bool     // the last run that has ended was neither a success nor an orderly shutdown
	Overdue string   // why the job is behind its plan, or ""
}

// A job is overdue when a run should have begun this long ago. The time allows for a deployment and for clock skew.
const overdueAfter = 10 * time.Minute

// A run may outlast the next tick. It makes its job overdue once it has also taken this long, and this many times as
// long as the last success.
const (
	minOverlongRun = time.Hour
	overlongFactor = 3
)

// longRun is how long a run may take if no later tick is known. PawlJobRunsLong in otel/alerts.yaml has the same limit.
const longRun = 6 * time.Hour

// JudgeJob assesses a history that was read at the given time.
func JudgeJob(history pawl.Job, read time.Time) Job {
	j := Job{Job: history}
	interrupted := j.Last != nil && j.Last.Outcome == "interrupted"
	j.Failing = j.Last != nil && j.Last.Outcome != "succeeded" && !interrupted
	late := !j.Next.IsZero() && read.Sub(j.Next.Add(j.Jitter)) > overdueAfter
	switch {
	case j.Running != nil:
		running := read.Sub(j.Running.Started)
		if late && running > j.longestRun() {
			j.Overdue = "a run is taking far longer than usual, and delays the next tick"
		} else if j.Next.IsZero() && running > max(longRun, j.longestRun()) {
			j.Overdue = "the run of the last tick does not end"
		}
	case late:
		j.Overdue = "no node has started the tick that is due"
	case interrupted && read.Sub(j.Last.Started.Add(j.Last.Duration).Add(j.Jitter)) > overdueAfter:
		j.Overdue = "no node has taken over the interrupted run"
	}
	return j
}

// longestRun returns for how long a run may delay the next tick.
func (j *Job) longestRun() time.Duration {
	if j.LastSuccess == nil {
		return minOverlongRun
	}
	return max(minOverlongRun, overlongFactor*j.LastSuccess.Duration)
}

// Troubled reports whether the job needs attention.
func (j *Job) Troubled() bool { return j.Failing || j.Overdue != "" }

// State sums the job up in one word. A job that is both overdue and failing is overdue, since its next tick will not
// fix that.
func (j *Job) State() string {
	switch {
	case j.Overdue != "":
		return "overdue"
	case j.Failing:
		return "failing"
	case j.Running != nil:
		return "running"
	case j.Last == nil:
		return "new"
	case j.Last.Outcome == "interrupted":
		return "interrupted"
	case j.Next.IsZero():
		return "ended"
	}
	return "ok"
}

// JobJSON is a job in the JSON of the command line and the web UI. What does not exist is null.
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
}

type runJSON struct {
	Tick     time.Time `json:"tick"`
	Started  time.Time `json:"started"`
	Duration float64   `json:"duration_seconds"`
	Node     string    `json:"node"`
	Attempt  int       `json:"attempt"`
	Outcome  string    `json:"outcome"`
	Error    string    `json:"error,omitempty"`
}

// JSON returns the job in the form that is encoded.
func (j *Job) JSON() JobJSON {
	out := JobJSON{Name: j.Name, State: j.State(), Failing: j.Failing, Overdue: j.Overdue != "",
		Running: runJSONOf(j.Running), Last: runJSONOf(j.Last), LastSuccess: runJSONOf(j.LastSuccess)}
	if j.Backend != nil {
		out.Backend = j.Backend.Name
	}
	if !j.Next.IsZero() {
		out.Next = &j.Next
	}
	return out
}

func runJSONOf(r *pawl.JobRun) *runJSON {
	if r == nil {
		return nil
	}
	return &runJSON{Tick: r.Tick, Started: r.Started, Duration: r.Duration.Seconds(), Node: r.Node, Attempt: r.Attempt,
		Outcome: r.Outcome, Error: r.Error}
}

// sortJobs puts the troubled jobs first, and sorts each part by name.
func sortJobs(jobs []Job) {
	rank := func(j Job) int {
		if j.Troubled() {
			return 0
		}
		return 1
	}
	slices.SortFunc(jobs, func(a, b Job) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Name, b.Name),
			strings.Compare(a.Backend.Name, b.Backend.Name))
	})
}

// listJobs reads all histories. A job is judged when it is read, and one that cannot be read keeps its last state, so
// an outage neither raises nor clears an alert about a job.
func (s *Backend) listJobs(ctx context.Context) (n int, err error) {
	ctx, stop := context.WithTimeout(ctx, maxListInterval)
	defer stop()
	found := map[string]Job{}
	for history, failure := range s.Client.Jobs(ctx, s.Prefix) {
		if failure != nil {
			err = failure
			break
		}
		j := JudgeJob(history, time.Now())
		j.Backend = s
		found[j.Name] = j
	}
	if errors.Is(err, driverkit.ErrIncomplete) {
		s.forgetDeletedJobs(ctx, found)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.JobsUnread = nil
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		s.jobs = found
		return len(found), err
	}
	s.state.JobsUnread = err
	maps.Copy(s.jobs, found)
	return len(found), err
}

// forgetDeletedJobs reads each known job that an incomplete listing has left out, and forgets it if it has no history.
func (s *Backend) forgetDeletedJobs(ctx context.Context, listed map[string]Job) {
	s.mu.Lock()
	known := slices.Collect(maps.Keys(s.jobs))
	s.mu.Unlock()
	for _, name := range known {
		if _, ok := listed[name]; ok {
			continue
		}
		history, err := s.Client.Job(ctx, name)
		if err == nil && !HasHistory(history) {
			s.mu.Lock()
			delete(s.jobs, name)
			s.mu.Unlock()
		}
	}
}

// HasHistory reports whether the backend knows the job.
func HasHistory(j pawl.Job) bool { return j.Running != nil || j.Last != nil || !j.Next.IsZero() }
