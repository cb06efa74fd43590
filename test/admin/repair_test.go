package page

// This file repairs all outstanding ticks of a job in a browser.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// inView waits until the first screen shows the links with these texts.
func (b tab) inView(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.is(text+" is in view", fmt.Sprintf(`[...document.links].some(a =>
			a.innerText === %q && a.getBoundingClientRect().bottom + scrollY < innerHeight)`, text))
	}
}

// afterDowntime is a job whose node has started after a long time without one.
type afterDowntime struct {
	mu   sync.Mutex
	runs map[int64]int // of each tick that was missed
}

// startAfterDowntime starts a node of the job "report", which finds that the job has missed n ticks.
func startAfterDowntime(t *testing.T, redis backend, n int) *afterDowntime {
	const period = 1000 * time.Hour // No tick passes during the test.
	latest := time.Now().Truncate(period)
	first := latest.Add(time.Duration(-n) * period)
	d, err := redis.open()
	node := connect(t, d, err)
	storeHistory(t, d.(driver.ResultStore), "report", map[string]any{"next": first, "pending": first,
		"period": map[string]any{"tick": first.Add(-period), "next": first}})

	job := &afterDowntime{runs: map[int64]int{}}
	inBackground(t, func() {
		node.Schedule("report", period).Run(t.Context(), func(ctx context.Context) error {
			job.mu.Lock()
			defer job.mu.Unlock()
			if tick := pawl.Tick(ctx); tick.Before(latest) {
				job.runs[tick.Unix()]++
			}
			return nil
		})
	})
	return job
}

// countRuns returns how many of the missed ticks have run.
func (j *afterDowntime) countRuns() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.runs)
}

// wantRuns checks that n of the missed ticks have run, and none twice.
func (j *afterDowntime) wantRuns(t *testing.T, n int) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	for tick, runs := range j.runs {
		if runs > 1 {
			t.Errorf("VIOLATION: the tick %v has had %d runs", time.Unix(tick, 0), runs)
		}
	}
	if len(j.runs) != n {
		t.Errorf("%d of the missed ticks have run, want %d", len(j.runs), n)
	}
}

func TestOperatorRepairs300TicksInOneDialog(t *testing.T) {
	command := buildCommand(t)
	logins := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(logins, []byte("ann:"+secretHash), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Parallel()
	for action, c := range map[string]struct {
		outcome string
		runs    int
	}{"Rerun": {"You requested reruns", 300}, "Dismiss": {"You dismissed all", 0}} {
		t.Run(action, func(t *testing.T) {
			onPhoneAndDesktop(t, func(t *testing.T, b tab) {
				redis, url := onRedis(t)
				job := startAfterDowntime(t, redis, 300)
				address, _ := startServe(t, command, "--listen", "127.0.0.1:0", "--auth-file", logins, "--allow-unlock", "main="+url)
				b.visit("http://ann:s3cret@" + address)
				b.shows("td.outstanding", "300")
				b.follow("#jobs", "", "report")
				b.inView("Rerun all 300…", "Dismiss all 300…")
				b.shows("#runs", "--rerun --all report", "--dismiss --all report", "of the 300 outstanding ticks")
				b.keep("backlog")

				b.follow("#answer", "", action+" all")
				b.shows("dialog", action+" all outstanding ticks of report in main?", "300 ticks, the oldest")
				b.keep(action + "-all")
				b.press("the node was down\t" + action + "\r")
				b.shows("#outcome", c.outcome)
				b.keep(action + "-all-done")
				for n := range c.runs {
					testkit.Eventually(t, fmt.Sprint("rerun ", n+1, " starts"), func() bool { return job.countRuns() > n })
				}
				b.is("no tick is outstanding", `!document.querySelector('#answer').innerText.match(/Outstanding|Running/)`)
				job.wantRuns(t, c.runs)

				b.follow("header", "", "pawl")
				b.shows("h1", "Nothing is")
			})
		})
	}
}

func TestDroppedTicksStayUntilAllAreDismissed(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		last := time.Now().Truncate(time.Hour).Add(-24 * time.Hour)
		main.history("report", time.Hour, map[string]any{"last": storedRun("succeeded", time.Minute, time.Second, ""),
			"dropped": map[string]any{"ticks": 12, "first": last.Add(-48 * time.Hour), "last": last}})
		url := show(t, main)
		b.visit(url)
		b.shows("main", "1 job needs attention", "12 dropped")
		until(t, url+"metrics", `pawl_job_outstanding_ticks{store="main",name="report"} 12`)

		b.follow("#jobs", "", "report")
		b.shows("#answer", "12 ticks from", "cannot be rerun")
		b.lacks("Rerun all", "--rerun")
		b.keep("dropped")
		b.follow("#answer", "", "Dismiss all 12…")
		b.shows("dialog", "12 ticks from")
		b.press("billed by hand\tdismiss\r")
		b.shows("#outcome", "You dismissed all")
		b.lacks("Dropped")
	})
}
