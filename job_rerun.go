package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/drivers/forwrite"
)

// This file has an operator's request for a rerun. The nodes serve it in job_idle.go, and RunTick in job_runtick.go.

// RerunJob requests one more run of a tick in [Job.RerunnableTicks]. tick and attempt are those of that list, so any
// number of requests for one failure give one run. It does not wait for that run. A tick that has succeeded is refused,
// unless its record was deleted with [Client.DeleteResult].
//
// One node in [Schedule.Run] starts the rerun with the same [Tick] within about 10 s, or else when no tick is due and the
// job's mutex is free. A call of [Schedule.RunTick] for that tick starts it too.
// If the failed run is [JobRun.Abandoned] or has died, it may still be executing, and the rerun may overlap it.
//
// RerunJob returns [ErrNotHeld] if the job has no history, [ErrInvalid] with the reason if that attempt cannot be rerun,
// and [errors.ErrUnsupported] on a backend without a history. ctx bounds the call, which can be repeated after any error.
func (c *Client) RerunJob(ctx context.Context, name string, tick time.Time, attempt int) error {
	ctx = forwrite.Context(ctx)
	o := c.begin(ctx, "rerun job", name)
	store, err := c.openJob(name)
	if err != nil {
		return err
	}
	if err := checkJobName(name); err != nil {
		return err
	}

	entries, err := store.entries(ctx, tick)
	if err != nil {
		return o.wrap(err)
	}
	h := &entries.History
	if h.Version == 0 {
		return errNoJob(name)
	}

	unrecorded, unreported, err := store.checkRecord(ctx, h, tick)
	if err != nil {
		return o.wrap(err)
	}
	if unreported {
		return invalid("job %q cannot be rerun: a node has run the tick %s, but could not report that. %s", name,
			plan.Format(tick), deleteFirst)
	}
	if unrecorded {
		h.AllowRerun(tick, 1)
	}

	request := history.Request{Tick: tick.UTC(), Attempt: attempt}
	if refusal := refuseRerun(entries, request, time.Now()); refusal != "" {
		return invalid("job %q cannot be rerun: %s", name, refusal)
	}
	if unrecorded {
		if err := store.allowRerun(ctx, tick); err != nil {
			return o.wrap(err)
		}
	}

	// A node reads the first entry of each tick only when the second has changed.
	if err := store.putRequest(ctx, store.requestName(tick), request, h.Retention(time.Now())); err != nil {
		return o.wrap(err)
	}
	if err := store.putRequest(ctx, jobname.LastRequest.Of(name), request, h.Retention(time.Now())); err != nil {
		return o.wrap(err)
	}
	return o.wrap(c.notifyNodes(ctx, name))
}

const deleteFirst = "To run it again, first delete its record with 'pawl delete-result --tick' or DeleteResult"

// checkRecord reads the record of tick where h may be wrong about it. missing means that the tick can be rerun although h
// does not show that, and unreported that it was run although h shows it as skipped.
func (s jobStore) checkRecord(ctx context.Context, h *history.History, tick time.Time) (missing, unreported bool, err error) {
	last := h.Status(tick, time.Now())
	presumedSkipped := last.Skip == history.Missed || last.Skip == history.Edited
	if !presumedSkipped && !mayLackRecord(h, last) {
		return false, false, nil
	}

	record, err := s.result(ctx, jobname.OfClaim(s.name, tick, 0))
	if errors.Is(err, ErrNotHeld) {
		return !presumedSkipped, false, nil
	}
	return false, presumedSkipped && !hasMark(record.Value, skipMark), err
}

// mayLackRecord reports whether a tick can be rerun if it has no record, although h does not show it as rerunnable.
func mayLackRecord(h *history.History, last history.Status) bool {
	if last.Outcome == history.Unknown {
		return !last.Tick.IsZero() && last.Tick.Equal(h.TickBeforeJob())
	}
	neverRecorded := h.Starts(last.Run) > 0
	mayHaveExpired := false
	for _, l := range h.Lifetimes() {
		mayHaveExpired = mayHaveExpired || l.Has(last.Tick) && time.Since(last.Tick) >= l.Keep
	}
	return last.Outcome == history.Succeeded && !last.Rerunnable && !neverRecorded && !mayHaveExpired
}

// refuseRerun says why request cannot be served, or returns "".
func refuseRerun(e *history.Entries, request history.Request, now time.Time) string {
	h, tick := &e.History, plan.Format(request.Tick)
	last := h.Status(request.Tick, now)
	switch {
	case e.Pause.Active:
		return "it is paused, so resume it first"
	case h.Caller == history.ByTry:
		return "another scheduler starts it, through a wrapper that cannot repeat a tick"
	case last.Rerunnable && request.Attempt == last.Attempt:
		return ""
	case last.Rerunnable:
		return fmt.Sprintf("the request is for attempt %d of the tick %s, but the last one is attempt %d", request.Attempt,
			tick, last.Attempt)
	case last.Outcome == history.Running:
		return fmt.Sprintf("attempt %d of the tick %s is running", last.Attempt, tick)
	case request.Tick.After(now):
		return fmt.Sprintf("the tick %s is not due yet", tick)
	case now.Sub(request.Tick) >= h.Keep(nil, request.Tick), last.Attempt > 0 && last.Outcome != history.Succeeded:
		return fmt.Sprintf("the tick %s is too old: a job remembers a tick for %d further ticks and an hour", tick,
			history.RememberedTicks)
	case last.Outcome != history.Succeeded && h.States.MayHaveDropped(request.Tick):
		return fmt.Sprintf("the tick %s is too old: the job's history has room only for the ticks from %s on", tick,
			plan.Format(h.States[0].Tick))
	case last.Outcome == history.Succeeded:
		return fmt.Sprintf("the tick %s has succeeded. %s", tick, deleteFirst)
	case last.Pending:
		return fmt.Sprintf("no node has started or skipped a tick since %s, so start one first", plan.Format(h.Pending))
	}
	return fmt.Sprintf("it remembers no failed or skipped tick at %s. That is no tick, or one that has succeeded. %s", tick,
		deleteFirst)
}

func (s jobStore) putRequest(ctx context.Context, name string, request history.Request, keep time.Duration) error {
	value, err := s.read(ctx, name)
	if err != nil {
		return err
	}
	return s.replace(ctx, name, value, history.DecodeRequest(value).Version, request, keep)
}

// allowRerun notes in the history that tick has no record, so that the nodes expect a request for it. The write loses to
// that of a node, so it is repeated until it is read back.
func (s jobStore) allowRerun(ctx context.Context, tick time.Time) error {
	const maxWrites = 10
	for range maxWrites {
		h, err := s.history(ctx)
		if err != nil {
			return err
		}
		h.Remember(nil, time.Now())
		if h.Version == 0 || h.Caller == history.ByTry || time.Since(tick) >= h.Keep(nil, tick) {
			return nil
		}
		attempts := 1
		if h.Status(tick, time.Now()).Outcome == history.Unknown && !tick.Equal(h.TickBeforeJob()) {
			attempts, err = s.recordedAttempts(ctx, tick)
		}
		if err != nil || !h.AllowRerun(tick, attempts) {
			return err
		}
		if err := s.write(ctx, jobname.History.Of(s.name), h.Version+otherStep, &h, h.Retention(time.Now())); err != nil {
			return err
		}
	}
	return fmt.Errorf("its history has no room for the tick %s, or keeps changing (%w)", plan.Format(tick), ErrUnavailable)
}

// recordedAttempts returns the last of the first attempts of tick that is recorded as a rerun, or 1. A history that has
// lost its states does not show them.
func (s jobStore) recordedAttempts(ctx context.Context, tick time.Time) (int, error) {
	const searched = 10
	for attempt := searched; attempt > 1; attempt-- {
		_, err := s.result(ctx, jobname.OfClaim(s.name, tick, attempt))
		if !errors.Is(err, ErrNotHeld) {
			return attempt, err
		}
	}
	return 1, nil
}
