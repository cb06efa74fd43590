package pawl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file reads and writes the entries of a job: its history, its pause and the request for a rerun.

var errNoHistory = fmt.Errorf("this backend keeps no history of jobs: %w", errors.ErrUnsupported)

// jobStore has the entries of one job, which its methods identify by prefix. On a backend without a history they all
// return errors.ErrUnsupported.
type jobStore struct {
	driver driver.Driver
	name   string
}

func (c *Client) jobStore(name string) jobStore { return jobStore{c.driver, name} }

// openJob is jobStore for a name that has not been checked.
func (c *Client) openJob(name string) (jobStore, error) {
	const limit = driver.MaxName - len(plan.PausePrefix)
	if name == "" || len(name) > limit {
		return jobStore{}, invalid("a job name of %d bytes: 1 to %d", len(name), limit)
	}
	return c.jobStore(name), nil
}

// result returns the stored result with the given full name, or ErrNotHeld.
func (s jobStore) result(ctx context.Context, name string) (driver.Result, error) {
	results, ok := s.driver.(driver.ResultStore)
	if !ok {
		return driver.Result{}, errNoHistory
	}
	return results.Result(withoutCause(ctx), name)
}

// read returns the value of an entry, or nil if there is none.
func (s jobStore) read(ctx context.Context, prefix string) ([]byte, error) {
	r, err := s.result(ctx, prefix+s.name)
	if errors.Is(err, ErrNotHeld) {
		return nil, nil
	}
	return r.Value, err
}

// write stores an entry for keep, unless the backend has a higher version.
func (s jobStore) write(ctx context.Context, prefix string, version int64, entry any, keep time.Duration) error {
	results, ok := s.driver.(driver.ResultStore)
	if !ok {
		return errNoHistory
	}
	value, err := history.Encode(version, entry)
	if err != nil {
		return err
	}
	return afterWrite(results.PutResult(withoutCause(ctx), prefix+s.name, value, ceilMillis(keep)))
}

// remove deletes the entry with the given full name. It returns ErrNotHeld if there was none, and ErrHeld if it was
// written again meanwhile.
func (s jobStore) remove(ctx context.Context, name string) error {
	r, err := s.result(ctx, name)
	if err != nil {
		return err
	}
	err = afterWrite(s.driver.(driver.ResultStore).DeleteResult(withoutCause(ctx), r))
	if !errors.Is(err, ErrNotHeld) {
		return err
	}
	_, err = s.result(ctx, name)
	switch {
	case err == nil:
		return fmt.Errorf("it has just changed: stop the nodes that run it first (%w)", ErrHeld)
	case errors.Is(err, ErrNotHeld): // Another caller has deleted it.
		return nil
	}
	return err
}

// history returns the history as it is stored. It is empty if the backend has none.
func (s jobStore) history(ctx context.Context) (history.History, error) {
	value, err := s.read(ctx, plan.HistoryPrefix)
	if err != nil {
		return history.History{}, err
	}
	return history.Decode(value)
}

// currentHistory is history, with the run of a dead node shown as such.
func (s jobStore) currentHistory(ctx context.Context) (history.History, error) {
	h, err := s.history(ctx)
	if err != nil {
		return history.History{}, err
	}
	return s.checkRunning(ctx, h)
}

// checkRunning ends the run in progress unless its hold on the job's mutex exists. A node that dies cannot say so.
func (s jobStore) checkRunning(ctx context.Context, h history.History) (history.History, error) {
	inspector, ok := s.driver.(driver.Inspector)
	if h.Running == nil || !ok {
		return h, nil
	}
	mutex, err := inspector.Inspect(withoutCause(ctx), s.name)
	if err != nil {
		return history.History{}, err
	}
	run := h.Running
	if slices.ContainsFunc(mutex.Holds, func(held driver.HeldBy) bool { return held.ID == run.Hold }) {
		return h, nil
	}
	// A run stores its outcome before it releases the mutex. So a second read shows whether it has merely ended.
	h, err = s.history(ctx)
	if run.Is(h.Running) {
		h.MarkDied()
	}
	return h, err
}

// entries reads all entries.
func (s jobStore) entries(ctx context.Context) (*history.Entries, error) {
	h, err := s.currentHistory(ctx)
	if err != nil {
		return nil, err
	}
	return s.withOperatorEntries(ctx, h)
}

// withOperatorEntries reads the pause and the request, and returns them together with h.
func (s jobStore) withOperatorEntries(ctx context.Context, h history.History) (*history.Entries, error) {
	request, err := s.read(ctx, plan.RequestPrefix)
	if err != nil {
		return nil, err
	}
	pause, err := s.read(ctx, plan.PausePrefix)
	if err != nil {
		return nil, err
	}
	return &history.Entries{History: h, Pause: history.DecodePause(pause), Request: history.DecodeRequest(request)}, nil
}

// entryValues are the stored values of one job's entries, by prefix.
type entryValues map[string][]byte

// decode is entries for values that a listing has returned.
func (s jobStore) decode(ctx context.Context, values entryValues) (*history.Entries, error) {
	h, err := history.Decode(values[plan.HistoryPrefix])
	if err != nil {
		return nil, err
	}
	h, err = s.checkRunning(ctx, h)
	if err != nil {
		return nil, err
	}
	return &history.Entries{History: h, Pause: history.DecodePause(values[plan.PausePrefix]),
		Request: history.DecodeRequest(values[plan.RequestPrefix])}, nil
}

// readTimeout bounds a read without which a run cannot start. Run allows for a slower backend, as Lock does.
func (s *Schedule) readTimeout() time.Duration {
	if s.rules.Caller == history.ByRun {
		return max(tryTimeout, s.client.opts.TTL/3)
	}
	return tryTimeout
}

// readEntries reads the history, the pause and the request. It fails as an acquisition does.
func (s *Schedule) readEntries(ctx context.Context) (*history.Entries, error) {
	read, cancel := context.WithTimeout(ctx, 3*s.readTimeout())
	defer cancel()
	entries, err := s.store().entries(read)
	if err != nil {
		return nil, s.store().readError(ctx, err)
	}
	return entries, nil
}

// readHistory returns the history, which is empty if the backend keeps none or denies access: a job also runs without
// one. It fails as an acquisition does, except that it returns nil if the history is only needed when it is at hand.
func (s *Schedule) readHistory(ctx context.Context, need due.Evidence) (*history.History, error) {
	timeout := s.readTimeout()
	if need == due.HistoryIfAtHand {
		timeout = min(timeout, historyTimeout)
	}
	read, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h, err := s.store().currentHistory(read)
	switch {
	case err == nil, driverkit.Permanent(err):
		return &h, nil
	case need == due.HistoryIfAtHand:
		return nil, nil
	}
	return nil, s.store().readError(ctx, err)
}

// readError returns the error of a failed read as Lock would: the cause of ctx, a permanent error, or ErrUnavailable.
func (s jobStore) readError(ctx context.Context, err error) error {
	switch {
	case ctx.Err() == context.DeadlineExceeded:
		err = driverkit.Unavailable(withReason(context.Cause(ctx), err))
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case !driverkit.Permanent(err):
		err = driverkit.Unavailable(err)
	}
	return wrap("schedule", s.name, err)
}

// pauseError is readError for the pause. It names the entry, since privileges may have to be extended to it.
func (s jobStore) pauseError(ctx context.Context, err error) error {
	return s.readError(ctx, fmt.Errorf("it must read %q to know whether it is paused: %w", plan.PausePrefix+s.name, err))
}
