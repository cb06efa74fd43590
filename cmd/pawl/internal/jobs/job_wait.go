package jobs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has --wait, which polls the jobs until their reruns have ended.

const (
	minPollInterval    = time.Second
	pollIntervalPerJob = 5 * time.Millisecond // 10,000 pending jobs are read every 50 s
	maxPollOutage      = time.Minute          // allows for a failover

	exitRerunFailed = 2
)

// rerunWait has the outcomes of the reruns that one command waits for.
type rerunWait struct {
	locks *pawl.Client

	mu        sync.Mutex
	succeeded int
	failures  [][]string // the job, the tick and the reason
}

// awaitReruns blocks until the reruns of changes have ended, and prints those that have not succeeded.
func (o *actionFlags) awaitReruns(ctx context.Context, out io.Writer, g *cmdkit.Globals, locks *pawl.Client, t cmdkit.Target,
	changes []jobChange) error {
	w, total := &rerunWait{locks: locks}, 0
	var pending []jobChange
	for _, c := range changes {
		if c.applied {
			pending = append(pending, c)
			total += len(c.ticks)
		} else if o.isUnrepaired(c.err) {
			w.count(c.job.Name, refusedTick(c.err).Tick, refusalText(c.err))
			total++
		}
	}
	if total == 0 {
		return nil
	}

	hide := g.ShowStatus(func() string {
		w.mu.Lock()
		defer w.mu.Unlock()
		return fmt.Sprintf("waiting for %d of %d reruns (failed: %d)", total-w.succeeded-len(w.failures), total, len(w.failures))
	})
	unreadable := w.pollAll(callctx.ForWrite(ctx), g, pending)
	hide()

	if len(w.failures) > 0 {
		slices.SortFunc(w.failures, slices.Compare)
		if err := console.Table(out, append([][]string{{"NAME", "TICK", "FAILURE"}}, w.failures...)); err != nil {
			return err
		}
	}
	summary := fmt.Sprintf("%d of %d reruns have succeeded", w.succeeded, total)
	switch {
	case unreadable != nil:
		g.Log.Note("%s so far; the other requests stay", summary)
		return jobFailure(t, unreadable)
	case len(w.failures) > 0:
		return &exit.Failure{Code: exitRerunFailed, Text: summary}
	}
	g.Log.Note("%s", summary)
	return nil
}

// pollAll returns when nothing is pending, or when the backend has failed for too long.
func (w *rerunWait) pollAll(ctx context.Context, g *cmdkit.Globals, pending []jobChange) error {
	var failingSince time.Time
	for {
		err := forEachJob(ctx, g, len(pending), func(ctx context.Context, i int) error { return w.poll(ctx, &pending[i]) })
		pending = slices.DeleteFunc(pending, func(c jobChange) bool { return len(c.ticks) == 0 })
		switch {
		case len(pending) == 0:
			return nil
		case err == nil:
			failingSince = time.Time{}
		case driverkit.Permanent(err), !failingSince.IsZero() && time.Since(failingSince) >= maxPollOutage:
			return err
		case failingSince.IsZero():
			failingSince = time.Now()
		}

		if !task.Sleep(ctx, max(minPollInterval, time.Duration(len(pending))*pollIntervalPerJob)) {
			return context.Cause(ctx)
		}
	}
}

// poll reads a job, and removes from c.ticks those whose reruns have ended.
func (w *rerunWait) poll(ctx context.Context, c *jobChange) error {
	read, err := w.locks.Job(ctx, c.job.Name)
	if err != nil {
		return err
	}
	j := watch.JudgeJob(read, time.Now())
	for i, requested := range slices.Backward(c.ticks) {
		ended, failure, err := w.outcome(ctx, &j, requested)
		if err != nil {
			return err
		}
		if ended {
			c.ticks = slices.Delete(c.ticks, i, i+1)
			w.count(j.Name, requested.Tick, failure)
		}
	}
	return nil
}

func (w *rerunWait) count(job string, tick time.Time, failure string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure == "" {
		w.succeeded++
	} else {
		w.failures = append(w.failures, []string{console.Field(job), localTick(tick), console.Escape(failure)})
	}
}

// outcome says what has become of a tick that RerunTicks has returned. failure is empty if it has succeeded.
func (w *rerunWait) outcome(ctx context.Context, j *watch.Job, requested pawl.JobRun) (ended bool, failure string, _ error) {
	const withdrawn = "its request was withdrawn, or has lapsed"
	last, isRerunnable := j.RerunnableTick(requested.Tick)
	awaitsNode := last.RerunRequested || !last.NextAttempt.IsZero() && last.Outcome != pawl.OutcomeFailed
	switch {
	case !watch.HasHistory(j.Job):
		return true, "its job was deleted", nil
	case j.Running != nil && j.Running.Tick.Equal(requested.Tick), awaitsNode && j.Pause == nil:
		return false, "", nil
	case awaitsNode:
		return true, "its job was paused", nil
	case isRerunnable && needsNode(requested) && last.Attempt <= requested.Attempt:
		return true, withdrawn, nil
	case isRerunnable:
		return true, fmt.Sprintf("attempt %d: %s", last.Attempt, cmp.Or(last.Error, last.Outcome)), nil
	case requested.Outcome == pawl.OutcomeSucceeded && !needsNode(requested): // an earlier repeat
		return true, "", nil
	}

	// A tick also leaves the list when a repeat is withdrawn, or when the job forgets it.
	attempt := requested.Attempt
	if needsNode(requested) {
		attempt++
	}
	switch succeeded, err := w.hasSucceeded(ctx, j, requested.Tick, attempt); {
	case err != nil, succeeded:
		return succeeded, "", err
	case requested.Outstanding:
		return true, "its job has forgotten the tick, and shows no success", nil
	}
	return true, withdrawn, nil
}

// hasSucceeded reports whether the history or the records show a success of tick, in the given attempt or a later one.
func (w *rerunWait) hasSucceeded(ctx context.Context, j *watch.Job, tick time.Time, attempt int) (bool, error) {
	for _, r := range j.Recent() {
		if r.Tick.Equal(tick) && r.Attempt >= attempt && r.Outcome == pawl.OutcomeSucceeded {
			return true, nil
		}
	}
	for ; ; attempt++ {
		info, err := w.locks.Inspect(ctx, jobname.OfClaim(j.Name, tick, attempt))
		if err != nil || info.Result == nil || history.SuccessMark.In(info.Result.Value) {
			return err == nil && info.Result != nil, err
		}
	}
}
