package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Latency alone must not make nodes skip their ticks, or a job with a very short period would never run.
const (
	// A node does not wait for the job's mutex if the next tick follows its own within this many round trips. Such ticks
	// would join the queue faster than their nodes can skip them.
	queueRoundTrips = 5
	// Unless the backend has failed, a node that has the job's mutex runs a tick that is at most this many round trips old.
	skipRoundTrips = 20
)

// errSuperseded ends the wait for the job's mutex.
var errSuperseded = fmt.Errorf("the next tick is due (%w)", ErrHeld)

// await acquires tick and then the job's mutex. It returns driver.ErrDone if the tick has been run, or is skipped.
// retried says that an earlier call for this tick has failed.
func (s *Schedule) await(ctx context.Context, tick time.Time, retried bool) (*Turn, error) {
	deniedSince := s.c.failures.denialStart()
	turn, takeover, err := s.claim(ctx, tick, modeWait)
	if err != nil {
		return nil, err
	}
	defer turn.abortWithoutMutex()
	if time.Since(tick) > turn.record.keep { // Another node may have run it, and its record has expired.
		return nil, driver.ErrDone
	}

	policy := waitUntilSuperseded
	frequent := s.deadline(tick).Sub(tick) < queueRoundTrips*s.c.latency.roundTrip()
	switch {
	case takeover: // The node that died may still hold the mutex.
		policy = waitIfBusy
	case s.opts.SkipMissed, frequent:
		policy = failIfBusy
	}
	busy, err := turn.acquireMutex(ctx, policy)
	if busy && (policy == failIfBusy || errors.Is(err, errSuperseded)) {
		turn.skip()
		return nil, driver.ErrDone
	}
	if errors.Is(err, ErrDenied) { // The privileges may cover the ticks and not the mutex.
		s.c.failures.continueDenial(deniedSince)
	}
	if err != nil {
		return nil, err
	}

	old := time.Since(tick) > skipRoundTrips*s.c.latency.roundTrip()
	missed := s.opts.SkipMissed && (old || retried)
	delayed := (busy && old || retried) && !takeover
	if (missed || delayed) && s.superseded(tick) {
		turn.skip()
		return nil, driver.ErrDone
	}
	return turn, nil
}

// acquireMutex acquires the job's mutex for t, and reports whether another run had it.
func (t *Turn) acquireMutex(ctx context.Context, policy busyPolicy) (busy bool, err error) {
	mutex := t.s.jobMutex()
	t.job, err = mutex.withEvents(t.tick.Context(ctx), func(ctx context.Context) (l *Lease, err error) {
		l, busy, err = mutex.tryThenWait(ctx, policy, t.s.deadline(t.at))
		return l, err
	})
	return busy, err
}

// skip ends t without a run. It records the tick, or another node that waits for it would run it even later.
func (t *Turn) skip() { t.end(byAbort, t.record) }

// busyPolicy says what tryThenWait does if the lock has another holder.
type busyPolicy uint8

const (
	waitIfBusy busyPolicy = iota
	failIfBusy            // return ErrHeld

	// waitUntilSuperseded returns errSuperseded when the next tick is due (but see minWaitBehindRun). A waiter that
	// stayed would delay the node of that tick by a handover. Where those are slow, all ticks could be superseded in the
	// queue, one after another.
	waitUntilSuperseded
)

// tryThenWait is Lock, and also reports whether the lock had another holder. It waits for a backend that fails only
// until giveUp.
func (t *target) tryThenWait(ctx context.Context, policy busyPolicy, giveUp time.Time) (l *Lease, busy bool, err error) {
	l, err = t.obtain(ctx, modeTry)
	busy = errors.Is(err, ErrHeld) && ctx.Err() == nil // The cause of ctx may match ErrHeld too.
	switch {
	case busy && policy == waitIfBusy:
		l, err = t.obtain(ctx, modeWait)
	case busy && policy == waitUntilSuperseded:
		l, err = t.waitUntilSuperseded(ctx, err, giveUp)
	case errors.Is(err, ErrUnavailable): // Lock allows for a slower backend than TryLock.
		ctx, cancel := context.WithDeadline(ctx, giveUp)
		defer cancel()
		l, err = t.obtain(ctx, modeWait)
	}
	return l, busy, err
}

// minWaitBehindRun keeps a node from claiming and skipping every tick of a short period during a long run. It does not
// apply behind other waiters, or their waits could overlap for ever.
const minWaitBehindRun = time.Second

// waitUntilSuperseded is Lock for a job's mutex after the given refusal. It returns errSuperseded at giveUp, or after
// minWaitBehindRun if that applies and is later.
func (t *target) waitUntilSuperseded(ctx context.Context, refusal error, giveUp time.Time) (*Lease, error) {
	wait := time.Until(giveUp)
	if held, ok := errors.AsType[*HeldError](refusal); ok && (held.Holder.ID != "" || held.Here) {
		wait = max(wait, minWaitBehindRun)
	}
	// A deadline would make a request in flight look like a failure of the backend.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(wait, func() { cancel(errSuperseded) })
	defer timer.Stop()
	return t.obtain(ctx, modeWait)
}
