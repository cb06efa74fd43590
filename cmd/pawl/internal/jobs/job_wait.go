package jobs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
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
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has --wait, which polls the jobs until their reruns have ended.

const (
	minPollInterval    = time.Second
	pollIntervalPerJob = 5 * time.Millisecond // 10,000 pending jobs are read every 50 s
	maxPollOutage      = time.Minute          // allows for a failover

	exitRerunFailed = 2
	withdrawn       = "its request was withdrawn, or has lapsed"

	maxPolledTicks   = 3 * history.MaxListed // of one job. RerunTicks returns about two thirds of that
	concurrentChecks = 8                     // of the records of one job
)

// rerunWait has the outcomes of the reruns that one command waits for.
type rerunWait struct {
	locks *pawl.Client

	mu        sync.Mutex
	succeeded int
	failures  [][]string // the job, the tick and the reason
	dropped   [][]string // likewise, for each job that has dropped ticks
}

// waitedJob is a job whose reruns have not all ended. A poll checks only some of them, since there may be millions.
type waitedJob struct {
	name     string
	ticks    []pawl.JobRun              // those that the next poll checks
	further  func() (pawl.JobRun, bool) // returns the next of the others
	isAll    bool                       // the action is for all outstanding ticks, so dropped ones make it fail
	isDone   bool
	isBehind bool // the last poll has found so many ended that the next one follows at once
}

// awaitReruns blocks until the reruns of changes have ended, and prints those that have not succeeded.
func (o *actionFlags) awaitReruns(ctx context.Context, out io.Writer, g *cmdkit.Globals, locks *pawl.Client, t cmdkit.Target,
	changes []jobChange) error {
	w, total := &rerunWait{locks: locks}, 0
	var pending []*waitedJob
	for _, c := range changes {
		if c.applied {
			further, stop := iter.Pull(o.furtherTicks(&c))
			defer stop()
			pending = append(pending, &waitedJob{name: c.job.Name, ticks: slices.Clone(c.ticks), further: further, isAll: o.all})
			total += len(c.ticks) + count(o.furtherTicks(&c))
		} else if o.isUnrepaired(c.err) {
			w.count(c.job.Name, refusedTick(c.err).Tick, refusalText(c.err))
			total++
		}
		if !c.applied && o.all {
			w.noteDropped(c.job)
		}
	}
	if total == 0 && !slices.ContainsFunc(changes, func(c jobChange) bool { return o.all && c.job.Ticks.Dropped > 0 }) {
		return nil
	}

	hide := g.ShowStatus(func() string {
		w.mu.Lock()
		defer w.mu.Unlock()
		return fmt.Sprintf("waiting for %d of %d reruns (failed: %d)", total-w.succeeded-len(w.failures), total, len(w.failures))
	})
	unreadable := w.pollAll(callctx.ForWrite(ctx), g, pending)
	hide()

	if rows := slices.Concat(w.failures, w.dropped); len(rows) > 0 {
		slices.SortFunc(rows, slices.Compare)
		if err := console.Table(out, append([][]string{{"NAME", "TICK", "FAILURE"}}, rows...)); err != nil {
			return err
		}
	}
	summary := fmt.Sprintf("%d of %d reruns have succeeded", w.succeeded, total)
	switch {
	case unreadable != nil:
		g.Log.Note("%s so far; the other requests stay", summary)
		return jobFailure(t, unreadable)
	case len(w.dropped) > 0:
		return &exit.Failure{Code: exitRerunFailed, Text: summary + ", but dropped ticks were not rerun",
			Hint: "Do their work in another way, or accept their loss. --dismiss --all then dismisses them, and any outstanding tick."}
	case len(w.failures) > 0:
		return &exit.Failure{Code: exitRerunFailed, Text: summary}
	}
	g.Log.Note("%s", summary)
	return nil
}

// pollAll returns when nothing is pending, or when the backend has failed for too long.
func (w *rerunWait) pollAll(ctx context.Context, g *cmdkit.Globals, pending []*waitedJob) error {
	var failingSince time.Time
	for {
		before := w.ended()
		err := forEachJob(ctx, g, len(pending), func(ctx context.Context, i int) error { return w.poll(ctx, pending[i]) })
		pending = slices.DeleteFunc(pending, func(j *waitedJob) bool { return j.isDone })
		switch {
		case len(pending) == 0:
			return nil
		case err == nil, w.ended() > before: // A poll of a distant backend may time out after some of its checks.
			failingSince = time.Time{}
		case driverkit.Permanent(err), !failingSince.IsZero() && time.Since(failingSince) >= maxPollOutage:
			return err
		case failingSince.IsZero():
			failingSince = time.Now()
		}

		if err == nil && slices.ContainsFunc(pending, func(j *waitedJob) bool { return j.isBehind }) {
			continue
		}
		if !task.Sleep(ctx, max(minPollInterval, time.Duration(len(pending))*pollIntervalPerJob)) {
			return context.Cause(ctx)
		}
	}
}

// poll reads a job, and removes from waited.ticks those whose reruns have ended.
func (w *rerunWait) poll(ctx context.Context, waited *waitedJob) error {
	read, err := w.locks.Job(ctx, waited.name)
	if err != nil {
		return err
	}
	j := watch.JudgeJob(read, time.Now())

	for len(waited.ticks) < maxPolledTicks {
		tick, ok := waited.further()
		if !ok {
			break
		}
		waited.ticks = append(waited.ticks, tick)
	}

	ticks := waited.ticks
	ended, errs := make([]bool, len(ticks)), make([]error, len(ticks))
	task.Each(ticks, concurrentChecks, func(i int, requested pawl.JobRun) {
		var failure string
		ended[i], failure, errs[i] = w.outcome(ctx, &j, requested)
		if ended[i] {
			w.count(j.Name, requested.Tick, failure)
		}
	})
	waited.ticks = nil
	for i, tick := range ticks {
		if !ended[i] {
			waited.ticks = append(waited.ticks, tick)
		}
	}

	mayHaveMore := len(ticks) >= maxPolledTicks
	waited.isBehind = mayHaveMore && len(ticks)-len(waited.ticks) >= history.MaxListed
	waited.isDone = !mayHaveMore && len(waited.ticks) == 0
	if waited.isDone && waited.isAll {
		w.noteDropped(&j)
	}
	return cmp.Or(errs...)
}

// noteDropped notes the dropped ticks of j, if it has any.
func (w *rerunWait) noteDropped(j *watch.Job) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if j.Ticks.Dropped > 0 {
		w.dropped = append(w.dropped, []string{console.Field(j.Name), plan.Local(j.Ticks.FirstDropped), droppedText(j)})
	}
}

// ended returns how many reruns have ended so far.
func (w *rerunWait) ended() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.succeeded + len(w.failures)
}

func (w *rerunWait) count(job string, tick time.Time, failure string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure == "" {
		w.succeeded++
	} else {
		w.failures = append(w.failures, []string{console.Field(job), plan.Local(tick), console.Escape(failure)})
	}
}

// outcome says what has become of a tick that RerunTicks has returned. failure is empty if it has succeeded.
func (w *rerunWait) outcome(ctx context.Context, j *watch.Job, requested pawl.JobRun) (ended bool, failure string, _ error) {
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
		return w.outcomeWithoutRerun(ctx, j, last)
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

// outcomeWithoutRerun is outcome for a tick that has had no rerun, and has no request. One that only seems skipped gets none.
func (w *rerunWait) outcomeWithoutRerun(ctx context.Context, j *watch.Job, last pawl.JobRun) (ended bool, failure string, _ error) {
	if last.SkipReason == "" {
		return true, withdrawn, nil
	}
	switch info, err := w.locks.Inspect(ctx, jobname.OfClaim(j.Name, last.Tick, 0)); {
	case err != nil:
		return false, "", err
	case info.Result == nil, history.SkipMark.In(info.Result.Value):
		return true, withdrawn, nil
	case history.SuccessMark.In(info.Result.Value):
		return true, "", nil
	}
	return true, "a node has run it, but has reported no success", nil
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
