package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// The table of jobs has so few rows that the locks stay in view, or more on request.
const (
	jobRows    = 5
	maxJobRows = 500
)

// selectJobs picks the jobs that match the query.
func (s *pageData) selectJobs() {
	s.FoundJobs = s.Jobs
	if s.In == "" && s.Search == "" {
		return
	}
	want := strings.ToLower(s.Search)
	has := func(text string) bool { return contains(text, want) }
	ranOn := func(r *pawl.JobRun) bool { return r != nil && has(r.Node) }
	s.FoundJobs = slices.DeleteFunc(slices.Clone(s.Jobs), func(j watch.Job) bool {
		return !strings.HasPrefix(j.Name, s.In) || !(has(j.Name) || ranOn(j.Running) || ranOn(j.Last))
	})
	exactFirst(s.FoundJobs, s.Search, func(j watch.Job) string { return j.Name })
}

// jobTrouble says how many jobs need attention, if some do.
func (s *pageData) jobTrouble() string {
	trouble := fmt.Sprint(s.JobsNeedingAttention, " jobs need attention")
	if s.JobsNeedingAttention == 1 {
		trouble = "1 job needs attention"
	}
	if !s.hasAllJobs() {
		return "At least " + trouble
	}
	return trouble
}

// jobs returns the table of jobs. It is empty if there are none.
func (s *pageData) jobs() g.Node {
	found := s.FoundJobs
	listing := g.Map(s.Backends, func(x *watch.Backend) g.Node {
		return when(s.States[x].ListsJobs(), func() g.Node { return el("p", text("Listing the jobs in "+x.Name)) })
	})
	if len(found) == 0 {
		return el("div", id("jobs"), class("rows"), listing)
	}
	limit := jobRows
	if s.Query.Get("jobs") == "all" {
		limit = maxJobRows
	}
	shown := found[:min(len(found), limit)]
	head := nodes{}
	for _, c := range [][2]string{{"job", "Job"}, {"state", "Status"}, {"outstanding", "Outstanding"}, {"why", "Details"},
		{"success", "Last success"}, {"next", "Next tick"}, {"store", "Backend"}} {
		head = append(head, el("th", class(c[0]), text(c[1])))
	}
	more := none()
	if len(shown) < len(found) {
		rest := anchor(s.With("jobs", "all"), text("Show all"))
		if limit == maxJobRows {
			rest = text("Search for the others.")
		}
		more = el("p", text(fmt.Sprintf("%d of %d jobs%s. ", len(shown), len(found), s.withOutstanding(found))), rest)
	}
	return el("div", id("jobs"), class("rows"),
		el("table", class("jobs"), attr("aria-label", "Jobs"), el("thead", el("tr", head...)),
			el("tbody", g.Map(shown, s.job))),
		more, listing)
}

// withOutstanding counts the jobs that have outstanding ticks, to follow the count of all. It returns "" if none has.
func (s *pageData) withOutstanding(jobs []watch.Job) string {
	n := 0
	for _, j := range jobs {
		if j.Outstanding+j.Ticks.Dropped > 0 && !s.IsStale(&j) {
			n++
		}
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprint(", ", n, " with outstanding ticks")
}

// job returns the row of a job.
func (s *pageData) job(j watch.Job) g.Node {
	kind, state, details := j.State(), j.State(), withDropped(&j, s.withRequests(&j, s.jobDetails(&j)))
	outstanding := ""
	if j.Outstanding > 0 && !s.IsStale(&j) {
		outstanding = fmt.Sprint(j.Outstanding)
	}
	if j.Slow && !j.Troubled() {
		kind += " slow"
	}
	if s.IsStale(&j) {
		s = s.asOf(j.Reading().At)
		kind, state, details = "stale", "not known", text("it was "+j.State()+" at "+s.Clock(j.Reading().At))
	}
	return el("tr", class(kind),
		el("td", class("job"), s.nameLink(jobLink("job", &j), j.Name)),
		el("td", class("state"), text(state)),
		el("td", class("outstanding"), text(outstanding)),
		el("td", class("why"), details),
		el("td", class("success"), s.lastSuccess(&j)),
		el("td", class("next"), s.nextTick(&j)),
		el("td", class("store"), text(j.Backend.Name)))
}

// withDropped puts the number of dropped ticks before the details of a job, which may be nil.
func withDropped(j *watch.Job, details g.Node) g.Node {
	if j.Ticks.Dropped == 0 {
		return details
	}
	return nodes{el("span", class("warning"), text(fmt.Sprint(j.Ticks.Dropped, " dropped"))),
		when(details != nil, func() g.Node { return nodes{text("; "), details} })}
}

// withRequests puts the requests for reruns before the details of a job, which may be nil.
func (s *pageData) withRequests(j *watch.Job, details g.Node) g.Node {
	if len(j.Requested) == 0 {
		return details
	}
	requests := "rerun requested "
	if j.Ticks.Requested > 1 {
		requests = fmt.Sprint(j.Ticks.Requested, " reruns requested ")
	}

	out := nodes{text(requests), s.Ago(j.Requested[0].RequestedAt), text(" ago")}
	if j.External {
		out = append(out, text(", needs a call"))
	}
	if details != nil {
		out = append(out, text("; "), details)
	}
	return out
}

// jobDetails returns the most important fact beside a job's state, or nil.
func (s *pageData) jobDetails(j *watch.Job) g.Node {
	started := func(r *pawl.JobRun) g.Node {
		return nodes{text("started "), el("b", s.Ago(r.Started), text(" ago")), text(" on " + r.Node)}
	}
	switch warning := s.lockWarning(j); {
	case j.Pause != nil:
		return s.pause(j.Pause)
	case warning != nil:
		return nodes{text("its lock: "), warning}
	case j.Running != nil && j.Running.RerunRequested && !j.Slow && j.Overdue == "":
		return nodes{text("a rerun "), started(j.Running)}
	case j.Explanation() != "":
		return text(j.Explanation())
	case j.Running != nil:
		return started(j.Running)
	case j.Latest != nil && j.Latest.Error != "":
		return nodes{bold(j.Latest.Outcome), text(": "), briefError(j.Latest.Error)}
	case j.Rerunnable != nil && j.Rerunnable.Skipped > 0:
		return text("the latest tick was skipped")
	case j.LastFailure != nil:
		return nodes{text("last failure "), s.timeOfFailure(j.LastFailure)}
	}
	return nil
}

// timeOfFailure says how long ago a run has failed. Of one that has died, only the start is known.
func (s *pageData) timeOfFailure(r *pawl.JobRun) g.Node {
	if r.Outcome == pawl.OutcomeDied {
		return nodes{text("started "), s.Ago(r.Started), text(" ago")}
	}
	return nodes{s.Ago(r.Started.Add(r.Duration)), text(" ago")}
}

// lockWarning returns the status that the list of locks has for the mutex of a running job, or nil if that is normal.
func (s *pageData) lockWarning(j *watch.Job) g.Node {
	if j.Running == nil {
		return nil
	}
	j.Backend.Want(j.Name)
	if r := s.Find(j.Backend, j.Name); r != nil && r.Severity != watch.Normal {
		return el("span", class("warning"), s.remark(r.Remark))
	}
	return nil
}

func (s *pageData) lastSuccess(j *watch.Job) g.Node {
	r := j.LastSuccess
	if r == nil {
		return text("never")
	}
	return nodes{el("b", s.Ago(r.Started.Add(r.Duration)), text(" ago")), text(", took " + runTime(r))}
}

func (s *pageData) nextTick(j *watch.Job) g.Node {
	switch {
	case j.Next.IsZero():
		return text("none")
	case j.Next.After(s.now()):
		return nodes{text("in "), s.Left(j.Next)}
	}
	return nodes{text("due "), s.Ago(j.Next), text(" ago")}
}

// runDetails returns what follows the outcome of a run: its duration, node, tick and attempt.
func (s *pageData) runDetails(r *pawl.JobRun) string {
	details := " on " + r.Node + ", tick " + s.tickTime(r.Tick)
	if r.Duration > 0 {
		details = " after " + runTime(r) + details
	}
	if r.Attempt > 1 {
		details += fmt.Sprint(", attempt ", r.Attempt)
	}
	return details
}

// runTime formats the duration of a run.
func runTime(r *pawl.JobRun) string {
	switch {
	case r.Duration < time.Millisecond:
		return "under 1 ms"
	case r.Duration < time.Second:
		return fmt.Sprint(r.Duration.Milliseconds(), " ms")
	}
	return watch.Short(r.Duration)
}

// jobsUnread says that the jobs of a backend which responds are missing or out of date.
func (s *pageData) jobsUnread(x *watch.Backend) g.Node {
	st := s.States[x]
	return when(st.Jobs.Err != nil && st.Err == nil && s.kind != oneLock, func() g.Node {
		return el("section", class("failure"), attr("role", "alert"),
			el("h2", text(x.Name+": some jobs cannot be read")), el("dl", fact("Error", fullError(st.Jobs.Err.Error()))))
	})
}

// jobsJSON is the schema of jobs.json.
type jobsJSON struct {
	At     time.Time         `json:"at"`
	Errors map[string]string `json:"errors"` // by backend; its jobs are missing or out of date
	Jobs   []watch.JobJSON   `json:"jobs"`
}

// serveJobs serves all jobs that match the query.
func (p *Page) serveJobs(w http.ResponseWriter, r *http.Request) {
	s := p.pageData(r, overview)
	if s.refuseUnknown(w) {
		return
	}
	out := jobsJSON{At: s.At, Errors: map[string]string{}, Jobs: []watch.JobJSON{}}
	for x, st := range s.States {
		if err := st.JobsMissing(); err != nil {
			out.Errors[x.Name] = err.Error()
		}
	}
	for _, j := range s.FoundJobs {
		one := j.JSON()
		if s.IsStale(&j) {
			one.State, one.Failing, one.Overdue = stateUnknown, false, false
		}
		out.Jobs = append(out.Jobs, one)
	}
	writeJSON(w, out)
}
