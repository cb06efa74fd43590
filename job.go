package pawl

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Job is the history of a [Schedule]. It is kept in the backend, so it is the same on every node.
type Job struct {
	Name        string
	Running     *JobRun // the run in progress, or nil
	Last        *JobRun // the last run that has ended, or nil
	LastSuccess *JobRun // the last run that has succeeded, or nil

	// Next is the next tick, or the zero time if the plan has ended. Its run starts up to Jitter later. If that time is
	// long past and no run is in progress, no node is running the job.
	Next   time.Time
	Jitter time.Duration
}

// JobRun is one run of a scheduled function.
type JobRun struct {
	Tick     time.Time
	Started  time.Time     // by the clock of its node
	Duration time.Duration // 0 while it is running, and if its node has died
	Node     string        // Options.Holder and the process ID
	Attempt  int           // 1 for the first run of its tick

	// Outcome is one of these:
	//
	//	"running"
	//	"succeeded"
	//	"failed"       the function returned an error or exceeded Options.MaxHold, or the tick has no attempts left
	//	"panicked"
	//	"interrupted"  by an orderly shutdown; the tick is left to another node
	//	"lost"         the lock was lost during the run
	//	"died"         the lock is gone, and the node has reported no outcome
	Outcome string

	// Error is the beginning of the text of the run's error, or empty. Another process wrote it.
	Error string
}

// The values of JobRun.Outcome. They are a stored format.
const (
	runRunning     = "running"
	runSucceeded   = "succeeded"
	runFailed      = "failed"
	runPanicked    = "panicked"
	runInterrupted = "interrupted"
	runLost        = "lost"
	runDied        = "died"
)

// Job returns the history of the schedule with the given name. If there is none, only Name is set. A backend that has
// no [Once] keeps no history, and returns [errors.ErrUnsupported]. ctx bounds the call.
func (c *Client) Job(ctx context.Context, name string) (Job, error) {
	store, err := c.historyStore(name)
	if err != nil {
		return Job{}, err
	}
	h, err := readHistory(ctx, store, name)
	if err != nil {
		return Job{}, wrap("job", name, err)
	}
	job, err := c.jobOf(ctx, store, name, h)
	return job, wrap("job", name, err)
}

// Jobs yields the history of each schedule whose name begins with prefix, in no particular order. It stops after an
// error. If only some histories cannot be read, it yields all others before that error.
func (c *Client) Jobs(ctx context.Context, prefix string) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		store, ok := c.d.(driver.ResultStore)
		if !ok {
			yield(Job{}, wrap("jobs", prefix, errNoHistory))
			return
		}
		results, failure := listHistories(ctx, store, prefix)
		for _, r := range results {
			name := strings.TrimPrefix(r.Name, historyPrefix)
			h, err := decodeHistory(r.Value)
			var job Job
			if err == nil {
				job, err = c.jobOf(ctx, store, name, h)
			}
			if err != nil && failure == nil {
				failure = task.Incomplete(fmt.Errorf("%q: %w", name, err))
			}
			if err == nil && !yield(job, nil) {
				return
			}
		}
		if failure != nil {
			yield(Job{}, wrap("jobs", prefix, failure))
		}
	}
}

// listHistories ends the listing before its caller sends further requests, which may need the same connection.
func listHistories(ctx context.Context, store driver.ResultStore, prefix string) ([]driver.Result, error) {
	var results []driver.Result
	for r, err := range store.ListResults(ctx, historyPrefix+prefix) {
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	return results, nil
}

// DeleteJob deletes the history of a schedule that is no longer in use. It would otherwise expire a week after its next
// tick. The records of ticks stay, so no tick runs again, and a node that still runs the job starts a new history.
// DeleteJob returns [ErrNotHeld] if there is no history. ctx bounds the call.
func (c *Client) DeleteJob(ctx context.Context, name string) error {
	store, err := c.historyStore(name)
	if err != nil {
		return err
	}
	ctx = withoutCause(ctx)
	r, err := store.Result(ctx, historyPrefix+name)
	if errors.Is(err, ErrNotHeld) {
		return fmt.Errorf("pawl: job %q has no history (%w)", name, ErrNotHeld)
	}
	if err != nil {
		return wrap("delete job", name, err)
	}
	err = store.DeleteResult(ctx, r)
	if !errors.Is(err, ErrNotHeld) {
		return wrap("delete job", name, err)
	}
	_, err = store.Result(ctx, historyPrefix+name)
	switch {
	case errors.Is(err, ErrNotHeld): // another caller has deleted it
		return nil
	case err == nil:
		return fmt.Errorf("pawl: the history of job %q has just changed: stop the nodes that run it first (%w)", name, ErrHeld)
	}
	return wrap("delete job", name, err)
}

var errNoHistory = fmt.Errorf("this backend keeps no history of jobs: %w", errors.ErrUnsupported)

// historyStore returns the backend that keeps the history of the named job.
func (c *Client) historyStore(name string) (driver.ResultStore, error) {
	if name == "" || len(historyPrefix+name) > driver.MaxName {
		return nil, invalid("a job name of %d bytes: 1 to %d", len(name), driver.MaxName-len(historyPrefix))
	}
	store, ok := c.d.(driver.ResultStore)
	if !ok {
		return nil, wrap("job", name, errNoHistory)
	}
	return store, nil
}

// jobOf returns h as callers see it. A node that dies cannot say so, so a run is in progress only while its hold on the
// job's mutex exists.
func (c *Client) jobOf(ctx context.Context, store driver.ResultStore, name string, h history) (Job, error) {
	inspector, ok := c.d.(driver.Inspector)
	if h.Running == nil || !ok {
		return h.job(name), nil
	}
	mutex, err := inspector.Inspect(ctx, name)
	if err != nil {
		return Job{}, err
	}
	run := h.Running
	if slices.ContainsFunc(mutex.Holds, func(held driver.HeldBy) bool { return held.ID == run.Hold }) {
		return h.job(name), nil
	}
	// A run stores its outcome before it releases the mutex. So a second read shows whether it has merely ended.
	h, err = readHistory(ctx, store, name)
	if err != nil {
		return Job{}, err
	}
	if run.is(h.Running) {
		h.markDied()
	}
	return h.job(name), nil
}
