package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
)

// This file acquires the two locks of a run, and waits for them: first the Once of the tick or rerun, and then the job's
// mutex.

// claimTick acquires the Once of the tick or rerun of claim, and sets claim.Inherited. It returns a Turn without the
// job's mutex, or driver.ErrDone if that Once is recorded.
func (c *call) claimTick(ctx context.Context, claim *due.Claim) (*Turn, error) {
	if err := c.checkZone(ctx, claim.Tick); err != nil {
		return nil, err
	}

	early := min(max(time.Until(claim.Tick), 0), retry.Forever) // The lifetime of a record counts from its tick.
	keep := retry.CeilMillis(min(c.rules.Keep(claim.Tick), retry.Forever) + early)
	record := &Record{Keep: keep, Value: tickResult(c.plan.Next(claim.Tick))}

	once := c.once(jobname.OfClaim(c.name, claim.Tick, 0))
	lease, err := c.client.Locks.Acquire(ctx, once, func(ctx context.Context, obtain ObtainFunc) error {
		waited, err := c.tryThenQueue(ctx, obtain, *claim, func() due.Decision { return due.Decision{Action: due.Wait} })
		claim.Inherited = claim.Inherited || waited
		switch {
		case heldAsMutex(err):
			return driver.ErrDone
		case errors.Is(err, errors.ErrUnsupported):
			record.Value = nil
			return claimAsMutex(ctx, obtain)
		}
		return err
	})

	done, _ := errors.AsType[*driver.DoneError](err)
	onlySeemsSkipped := claim.Rerun == 1 && done != nil && history.SuccessMark.In(done.Value)
	if claim.Rerun > 0 && !onlySeemsSkipped {
		if err == nil { // A tick that no node has seen needs a record, or it could still be run beside its rerun.
			err = lease.Release(marked(record, history.SkipMark))
		}
		if err == nil || errors.Is(err, driver.ErrDone) {
			lease, err = c.client.Locks.Acquire(ctx, c.once(jobname.OfClaim(c.name, claim.Tick, claim.Rerun)), tryOnly)
		}
	}
	if err != nil {
		return nil, err
	}
	return &Turn{call: c, tick: claim.Tick, rerun: claim.Rerun, tickLease: lease, record: record}, nil
}

func tryOnly(ctx context.Context, obtain ObtainFunc) error { return obtain(ctx, ModeTry) }

// claimAsMutex claims a tick on a backend without Once. A held mutex does not show whether its holder has finished, so
// the tick of a node that dies is not taken over.
func claimAsMutex(ctx context.Context, obtain ObtainFunc) error {
	err := obtain(ctx, ModeTryAsMutex)
	if errors.Is(err, driver.ErrHeld) {
		return driver.ErrDone
	}
	return err
}

// heldAsMutex reports whether err may say that a tick is a held mutex, which is how a run may have been stored.
func heldAsMutex(err error) bool {
	if e, ok := errors.AsType[*driver.MismatchError](err); ok && e.Have != 0 {
		return e.Have.Family() == driver.Exclusive
	}
	return errors.Is(err, driver.ErrMismatch)
}

// lockJob acquires the job's mutex for t, and sets claim.Waited. If the mutex had another holder, ifBusy is what the
// rules have decided about that.
func (t *Turn) lockJob(ctx context.Context, claim *due.Claim) (ifBusy due.Decision, err error) {
	steps := func(ctx context.Context, obtain ObtainFunc) (err error) {
		claim.Waited, err = t.tryThenQueue(ctx, obtain, *claim, func() due.Decision {
			ifBusy = t.blocked(ctx, claim)
			return ifBusy
		})
		return err
	}
	t.mutexLease, err = t.client.Locks.Acquire(t.tickLease.Context(ctx), t.jobMutex(), steps)
	return ifBusy, err
}

// blocked decides what follows if the job's mutex is held. Before a node skips its tick, it reads who the holder is.
func (t *Turn) blocked(ctx context.Context, claim *due.Claim) due.Decision {
	if d := t.rules.Blocked(*claim); !d.Record || claim.History != nil || !t.rules.SkipMissed {
		return d
	}
	claim.History, _ = t.readHistory(ctx, due.HistoryIfAtHand)
	return t.rules.Blocked(*claim)
}

// tryThenQueue acquires a lock of the run of claim, and reports whether it had another holder. A caller that queues then
// applies the decision of ifBusy. It also waits for a backend that fails, until its tick is superseded.
func (c *call) tryThenQueue(ctx context.Context, obtain ObtainFunc, claim due.Claim,
	ifBusy func() due.Decision) (busy bool, err error) {
	sent := time.Now()
	err = obtain(ctx, ModeTry)
	c.client.Takeovers.Observe(ctx, c.slot, sent, err)
	busy = errors.Is(err, driver.ErrHeld) && ctx.Err() == nil // The cause of ctx may match ErrHeld too.
	var d due.Decision
	if busy {
		d = ifBusy()
	}
	if !c.rules.Queues(claim) || d.Action == due.Skip || !busy && !errors.Is(err, driver.ErrUnavailable) {
		return busy, err
	}

	c.slot.Yield(ctx, slots.Finish, func() bool {
		switch {
		case !busy: // Lock allows for a slower backend than TryLock.
			err = waitForBackend(ctx, obtain, err, c.rules.Deadline(claim.Tick))
		case d.Until.IsZero():
			err = obtain(ctx, ModeWait)
		default:
			err = waitUntilSuperseded(ctx, obtain, err, d.Until)
		}
		return err == nil
	})
	return busy, err
}

// waitForBackend is Lock until deadline, after a TryLock that has ended with failure.
func waitForBackend(ctx context.Context, obtain ObtainFunc, failure error, deadline time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err := obtain(ctx, ModeWait)
	if _, unexplained := errors.AsType[*lockerr.Interrupted](err); unexplained {
		return &lockerr.ExplainedTimeout{Timeout: err, Reason: failure}
	}
	return err
}

// errSuperseded ends the wait for the job's mutex.
var errSuperseded = fmt.Errorf("the next tick is due (%w)", driver.ErrHeld)

// minWaitBehindRun keeps a node from claiming and skipping every tick of a short period during a long run. It does not
// apply behind other waiters, or their waits could overlap for ever.
const minWaitBehindRun = time.Second

// waitUntilSuperseded is Lock for a job's mutex after the given refusal. It returns errSuperseded at giveUp, or after
// minWaitBehindRun if that applies and is later. A waiter that stayed would delay the node of the next tick by a
// handover. Where those are slow, all ticks could be superseded in the queue, one after another.
func waitUntilSuperseded(ctx context.Context, obtain ObtainFunc, refusal error, giveUp time.Time) error {
	wait := time.Until(giveUp)
	if errors.Is(refusal, lockerr.ErrKnownHolder) {
		wait = max(wait, minWaitBehindRun)
	}
	// A deadline would make a request in flight look like a failure of the backend.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(wait, func() { cancel(errSuperseded) })
	defer timer.Stop()
	return obtain(ctx, ModeWait)
}
