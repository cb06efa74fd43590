package pawl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file decides which ticks an operator's action applies to, or says why it applies to none.

const (
	repeatAdvice   = "To run it again, request that with --succeeded or TickSelection.Succeeded"
	backfillAdvice = "To run earlier periods, see https://github.com/pawl-lock/pawl/blob/main/docs/elections-and-jobs.md#backfill-earlier-ticks"
)

func refuseRerun(format string, args ...any) error {
	return &history.Refusal{Text: "cannot be rerun: " + fmt.Sprintf(format, args...)}
}

// needlessRerun is refuseRerun for a tick that has succeeded or is running.
func needlessRerun(why string) error {
	return &history.Refusal{Text: "cannot be rerun: " + why, Needless: true}
}

// selectAll selects the ticks that f is true for, and that have the selected attempt.
func (c *tickChange) selectAll(f func(history.Status) bool) {
	all := c.entries.Rerunnable(c.now)
	if run := c.entries.History.Running; run != nil {
		all = append(all, c.entries.Status(run.Tick, c.now))
	}
	c.ticks = slices.DeleteFunc(all, func(s history.Status) bool { return !f(s) || !c.hasAttempt(s.Attempt) })
	slices.SortFunc(c.ticks, func(a, b history.Status) int { return a.Tick.Compare(b.Tick) })
}

func (c *tickChange) hasAttempt(attempt int) bool { return c.Attempt == nil || *c.Attempt == attempt }

// selectToRerun sets c.ticks. It returns a request to add if the history does not show the tick as rerunnable.
func (c *tickChange) selectToRerun(ctx context.Context) (*history.ExtraRequest, error) {
	switch h := &c.entries.History; {
	case c.entries.Pause.Active:
		return nil, refuseRerun("it is paused, so resume it first")
	case h.Caller == history.ByTry:
		return nil, refuseRerun("another scheduler starts it, through a wrapper that cannot repeat a tick")
	case c.All:
		c.selectAll(func(s history.Status) bool { return s.Outstanding })
		return nil, nil
	}

	s, until, err := c.findTick(ctx)
	if err != nil {
		return nil, err
	}
	c.ticks = []history.Status{s}

	// This rule keeps a tick that has succeeded from running again, except once on an explicit request.
	earlier, tick := c.entries.Actions.ExtraFor(c.Tick, c.now), plan.Format(c.Tick)
	hasSucceeded := s.Outcome == history.Succeeded
	switch {
	case c.Succeeded && earlier != nil && earlier.Succeeded && c.hasAttempt(earlier.Attempt):
		return nil, nil
	case !c.Succeeded && hasSucceeded && !s.Rerunnable && s.Attempt == 0:
		return nil, needlessRerun("a node has run the tick " + tick + ", but could not report that. " + repeatAdvice)
	case !c.Succeeded && hasSucceeded && !s.Rerunnable:
		return nil, needlessRerun("the tick " + tick + " has succeeded. " + repeatAdvice)
	case !c.Succeeded && s.Outcome == history.Running && s.Requested && c.Attempt == nil:
		return nil, nil
	case !c.Succeeded && s.Outcome == history.Running:
		return nil, needlessRerun(c.whyNot(s))
	case !hasSucceeded && !s.Rerunnable:
		return nil, refuseRerun("%s", c.whyNot(s))
	case c.Succeeded && !hasSucceeded:
		return nil, refuseRerun("the tick %s has not succeeded, so rerun it without --succeeded or TickSelection.Succeeded", tick)
	case !c.hasAttempt(s.Attempt):
		return nil, refuseRerun("%s", c.otherAttempt(s))
	case until.IsZero():
		return nil, nil
	case !until.After(c.now):
		return nil, refuseRerun("%s", tooOld(c.Tick))
	case earlier == nil && len(c.entries.Actions.Extra) >= history.MaxExtra:
		return nil, refuseRerun("it has had %d such requests within its last %d ticks", history.MaxExtra, history.RememberedTicks)
	}

	extra := &history.ExtraRequest{Tick: c.Tick, Attempt: s.Attempt, Succeeded: hasSucceeded, At: c.now.UTC(), Until: until.UTC()}
	if earlier != nil && earlier.Succeeded {
		extra.Previous = earlier.Attempt
	}
	return extra, nil
}

// findTick returns the status of c.Tick, corrected by its record. If a request for it would be an extra one, until says when
// the job forgets that tick. A run that only the record shows counts as succeeded.
func (c *tickChange) findTick(ctx context.Context) (s history.Status, until time.Time, err error) {
	h := &c.entries.History
	s, until = c.entries.Status(c.Tick, c.now), c.Tick.Add(h.Keep(nil, c.Tick))
	presumedSkipped := s.Skip == history.Missed || s.Skip == history.Edited
	switch {
	case s.Outcome == history.Succeeded && (c.Succeeded || !s.Rerunnable):
		return s, until, nil
	case s.HasBegun(), s.Rerunnable && (!presumedSkipped || s.IsRequested()):
		return s, time.Time{}, nil
	}

	record, err := c.store.result(ctx, jobname.OfClaim(c.store.name, c.Tick, 0))
	switch {
	case errors.Is(err, ErrNotHeld) && c.Tick.Equal(h.TickBeforeJob()):
		s.Outcome, s.Skip, s.Rerunnable = history.Skipped, history.BeforeJob, true
		return s, until, nil
	case errors.Is(err, ErrNotHeld), err == nil && hasMark(record.Value, skipMark):
		return s, time.Time{}, nil
	case err != nil:
		return s, until, err
	case !c.Succeeded && !hasMark(record.Value, successMark) && h.States.MayHaveDropped(c.Tick): // It may have failed.
		return s, time.Time{}, nil
	}

	if expires := c.now.Add(record.Remaining); record.Remaining >= 0 && expires.Before(until) {
		until = expires
	}
	if !s.Rerunnable {
		s.Attempt, err = c.store.recordedAttempts(ctx, c.Tick)
	}
	s.Outcome, s.Skip, s.Rerunnable = history.Succeeded, "", false
	return s, until, err
}

// recordedAttempts returns how many attempts of a tick the records show, for a history that does not know them.
func (s jobStore) recordedAttempts(ctx context.Context, tick time.Time) (int, error) {
	for attempts := 1; ; attempts++ {
		switch _, err := s.result(ctx, jobname.OfClaim(s.name, tick, attempts+1)); {
		case errors.Is(err, ErrNotHeld):
			return attempts, nil
		case err != nil:
			return 0, err
		}
	}
}

// selectToDismiss sets c.ticks.
func (c *tickChange) selectToDismiss(ctx context.Context) error {
	applies := func(s history.Status) bool { return s.Rerunnable && (s.Outstanding || s.IsRequested()) }
	if c.All {
		c.selectAll(applies)
		return nil
	}

	const refused = "has nothing to dismiss: "
	switch s := c.entries.Status(c.Tick, c.now); {
	case !applies(s) && !s.Dismissed:
		found, _, err := c.findTick(ctx)
		if err != nil {
			return err
		}
		return &history.Refusal{Text: refused + c.whyNot(found), Needless: found.Outcome == history.Succeeded || found.Rerunnable}
	case !c.hasAttempt(s.Attempt):
		return &history.Refusal{Text: refused + c.otherAttempt(s)}
	default:
		c.ticks = []history.Status{s}
		return nil
	}
}

func (c *tickChange) otherAttempt(s history.Status) string {
	return fmt.Sprintf("the request is for attempt %d of the tick %s, but the last one is attempt %d", *c.Attempt,
		plan.Format(s.Tick), s.Attempt)
}

// whyNot says what has become of a tick that an action does not apply to.
func (c *tickChange) whyNot(s history.Status) string {
	h, tick := &c.entries.History, "the tick "+plan.Format(s.Tick)
	switch {
	case s.Outcome == history.Running:
		return fmt.Sprintf("attempt %d of %s is running", s.Attempt, tick)
	case s.Outcome == history.Succeeded:
		return tick + " has succeeded"
	case s.AwaitsTakeover:
		return "a node is going to take " + tick + " over"
	case s.Rerunnable:
		return tick + " is not outstanding, and has no request"
	case s.Tick.After(c.now):
		return tick + " is not due yet"
	case s.Pending:
		return fmt.Sprintf("no node has started or skipped a tick since %s, so start one first", plan.Format(h.Pending))
	case s.Tick.Before(h.FirstTick()):
		return fmt.Sprintf("its history begins at %s, after %s. %s", plan.Format(h.FirstTick()), plan.Format(s.Tick), backfillAdvice)
	case h.States.MayHaveDropped(s.Tick):
		return tick + " is too old: the job's history has had no room for it"
	case s.Outcome != history.Unknown, c.now.Sub(s.Tick) >= h.Keep(nil, s.Tick):
		return tooOld(s.Tick)
	}
	return plan.Format(s.Tick) + " is not one of its ticks"
}

func tooOld(tick time.Time) string {
	return fmt.Sprintf("the tick %s is too old: unless it is outstanding, a job remembers a tick for %d further ticks and an hour",
		plan.Format(tick), history.RememberedTicks)
}
