package watch

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

func TestJobState(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	run := func(outcome string, ago, took time.Duration) *pawl.JobRun {
		return &pawl.JobRun{Outcome: outcome, Started: now.Add(-ago), Duration: took}
	}
	followed := func(r *pawl.JobRun, in time.Duration) *pawl.JobRun { r.NextAttempt = now.Add(in); return r }
	const m, h = time.Minute, time.Hour
	soon, late := now.Add(h), now.Add(-11*m)
	success := run("succeeded", 24*h, m)
	for name, c := range map[string]struct {
		job  pawl.Job
		want string
	}{
		"before its first tick":   {pawl.Job{Next: soon}, "new"},
		"first tick missed":       {pawl.Job{Next: late}, "overdue"},
		"succeeded":               {pawl.Job{Last: success, Next: soon}, "ok"},
		"a little late":           {pawl.Job{Last: success, Next: now.Add(-9 * m)}, "ok"},
		"within its jitter":       {pawl.Job{Last: success, Next: late, Jitter: h}, "ok"},
		"no node":                 {pawl.Job{Last: success, Next: late}, "overdue"},
		"plan has ended":          {pawl.Job{Last: success}, "ended"},
		"last tick has failed":    {pawl.Job{Last: run("failed", h, m)}, "failing"},
		"panicked":                {pawl.Job{Last: run("panicked", h, m), Next: soon}, "failing"},
		"lost":                    {pawl.Job{Last: run("lost", h, m), Next: soon}, "failing"},
		"outcome of a later pawl": {pawl.Job{Last: run("other", h, m), Next: soon}, "failing"},
		"died, and is retried":    {pawl.Job{Last: run("died", h, 0), Running: run("running", m, 0), Next: soon}, "running"},
		"died, and is rerun":      {pawl.Job{Last: run("died", h, 0), Running: &pawl.JobRun{Started: now, RerunRequested: true}, Next: soon}, "failing"},
		"awaits a takeover":       {pawl.Job{Last: followed(run("died", m, 0), -m), Next: soon}, "interrupted"},
		"awaits a call":           {pawl.Job{Last: followed(run("died", m, 0), -m), Next: soon, External: true}, "failing"},
		"takeover is late":        {pawl.Job{Last: followed(run("died", h, 0), -h), Next: soon}, "failing"},
		"awaits a retry":          {pawl.Job{Last: followed(run("failed", h, m), m), Next: soon}, "retrying"},
		"retry is late":           {pawl.Job{Last: followed(run("failed", h, m), -11*m), Next: soon}, "failing"},
		"failed, and no node":     {pawl.Job{Last: run("failed", h, m), Next: late}, "overdue"},
		"interrupted":             {pawl.Job{Last: run("interrupted", h, 55*m), Next: soon}, "interrupted"},
		"not taken over":          {pawl.Job{Last: run("interrupted", h, m), Next: soon}, "overdue"},
		"taken over":              {pawl.Job{Last: run("interrupted", h, m), Running: run("running", h, 0), Next: soon}, "running"},
		"long run":                {pawl.Job{Running: run("running", 20*h, 0), LastSuccess: success, Next: soon}, "running"},
		"outlasts its period":     {pawl.Job{Running: run("running", 50*m, 0), Next: late}, "running"},
		"as long as usual":        {pawl.Job{Running: run("running", 5*h, 0), LastSuccess: run("succeeded", 9*h, 4*h), Next: late}, "running"},
		"last tick takes long":    {pawl.Job{Running: run("running", 5*h, 0)}, "running"},
		"last tick hangs":         {pawl.Job{Running: run("running", 7*h, 0)}, "overdue"},
		"paused, and no node":     {pawl.Job{Last: run("failed", h, m), Next: late, Pause: &pawl.JobPause{}}, "paused"},
		"hangs":                   {pawl.Job{Running: run("running", 2*h, 0), LastSuccess: success, Next: late}, "overdue"},
	} {
		j := JudgeJob(c.job, now)
		if got := j.State(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestHungJobWithoutHistoryIsStuck(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		running time.Duration
		jobs    map[string]Job
		stuck   int
	}{{5 * time.Hour, nil, 0}, {7 * time.Hour, nil, 1}, {7 * time.Hour, map[string]Job{"report": {}}, 0}} {
		now := began.Add(c.running)
		s := &Backend{jobs: c.jobs, locks: map[string]*Lock{}}
		const tick = "report@2026-01-01T00:00:00Z"
		s.locks["report"] = &Lock{Backend: s, Name: "report", Kind: "exclusive", Moved: began, Seen: now}
		s.locks[tick] = &Lock{Backend: s, Name: tick, Kind: "once", Moved: began, Seen: now, Waiters: 2, Queued: began}
		board := &Board{Backends: []*Backend{s}}
		if got := board.snapshot(now, (*Backend).stateAt).Stuck; got != c.stuck {
			t.Errorf("after %v with %d histories, %d locks are stuck, want %d", c.running, len(c.jobs), got, c.stuck)
		}
	}
}
