package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file finds the runs that a dismissal has come too late for.
//
// A node acquires the Once of a run, then reads the actions, and then stores the start of the run or releases the Once. So
// once the dismissal is written, a tick can still start only if its Once is held. If the Once is free and the history shows
// no run, the tick has not started and will not.

// findStarted updates the selected ticks whose runs have begun since they were read. It is called after the write.
func (c *tickChange) findStarted(ctx context.Context) error {
	open := slices.DeleteFunc(slices.Clone(c.ticks), func(s history.Status) bool { return nextClaim(s) == 0 })
	giveUp := time.Now().Add(changeTime)
	for range task.Attempts(ctx, retry.MinBackoff, retry.MaxBackoff) {
		var err error
		open, err = c.checkClaims(ctx, open)
		if err != nil {
			return unchecked(err)
		}
		if len(open) == 0 || time.Now().After(giveUp) { // The holder of an open one may be running it.
			return nil
		}
	}
	return unchecked(context.Cause(ctx))
}

func unchecked(err error) error {
	return fmt.Errorf("%w: the ticks are dismissed, but a rerun may have started before: %w", lockerr.ErrUnknown, err)
}

// nextClaim returns the first attempt of the rerun or retry that a node may be about to start, or 0 if there is none.
func nextClaim(s history.Status) int {
	switch {
	case s.IsRequested(), s.Retryable && !s.Superseded:
		return s.Attempt + 1
	case s.AwaitsTakeover:
		return s.Rerun
	}
	return 0
}

// checkClaims reads the Onces of ticks and then the history, and sets c.started. It returns the ticks whose Once is held
// although the history shows no run.
func (c *tickChange) checkClaims(ctx context.Context, ticks []history.Status) (open []history.Status, err error) {
	if len(ticks) == 0 {
		return nil, nil
	}
	outcomes := make([]string, len(ticks))
	err = c.store.each(ctx, len(ticks), func(i int) (err error) {
		outcomes[i], err = c.store.claimOutcome(ctx, jobname.OfClaim(c.store.name, ticks[i].Tick, nextClaim(ticks[i])))
		return err
	})
	if err != nil {
		return nil, err
	}
	c.entries.History, err = c.store.currentHistory(ctx)
	if err != nil {
		return nil, err
	}
	c.now = time.Now()

	for i, before := range ticks {
		delete(c.started, before.Tick)
		after := c.entries.History.Status(before.Tick, c.now)
		isShown := after.Listed && after.Hold != before.Hold
		if isShown || outcomes[i] == history.NotStarted {
			continue
		}
		c.started[before.Tick] = history.Run{Tick: before.Tick, Attempt: before.Attempt + 1, Outcome: outcomes[i]}
		if outcomes[i] == history.Running {
			open = append(open, before)
		}
	}
	return open, nil
}

// claimOutcome returns what the Once of a rerun says about that: NotStarted, Running, Succeeded or Failed. It reads the
// hold first, since that turns into the record.
func (s jobStore) claimOutcome(ctx context.Context, name string) (string, error) {
	holds, err := s.client.holds(ctx, name)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return "", err
	}
	switch record, err := s.result(ctx, name); {
	case err == nil && history.SuccessMark.In(record.Value):
		return history.Succeeded, nil
	case err == nil:
		return history.Failed, nil
	case !errors.Is(err, driver.ErrNotHeld):
		return "", err
	case len(holds) > 0:
		return history.Running, nil
	}
	return history.NotStarted, nil
}
