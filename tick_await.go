package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// A node that had to wait for the job's mutex skips its tick only if the tick is older than this many round trips.
const skipRoundTrips = 20

// await acquires tick and then the job's mutex. It returns driver.ErrDone if the tick has been run, or is skipped.
// retried says that an earlier call for this tick has failed.
func (s *Schedule) await(ctx context.Context, tick time.Time, retried bool) (*Turn, error) {
	turn, takeover, err := s.claim(ctx, tick, modeWait)
	if err != nil {
		return nil, err
	}
	defer turn.abortWithoutMutex()
	if time.Since(tick) > turn.record.keep { // Another node may have run it, and its record has expired.
		return nil, driver.ErrDone
	}

	// A node that takes a tick over always waits for the mutex, which the node that died may still hold.
	policy := waitIfBusy
	if s.opts.SkipMissed && !takeover {
		policy = failIfBusy
	}
	busy, err := turn.acquireMutex(ctx, policy)
	if busy && policy == failIfBusy {
		turn.skip()
		return nil, driver.ErrDone
	}
	if err != nil {
		return nil, err
	}

	// Latency alone does not make a node skip a tick, or a job with a very short period would never run. That includes
	// the wait for other nodes that hold the mutex only to skip their ticks.
	waited := busy && time.Since(tick) > skipRoundTrips*s.c.latency.roundTrip()
	delayed := (waited || retried) && !takeover
	if (s.opts.SkipMissed || delayed) && s.superseded(tick) {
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
)

// tryThenWait is Lock, and also reports whether the lock had another holder. It waits for a backend that fails only
// until giveUp.
func (t *target) tryThenWait(ctx context.Context, policy busyPolicy, giveUp time.Time) (l *Lease, busy bool, err error) {
	l, err = t.obtain(ctx, modeTry)
	busy = errors.Is(err, ErrHeld) && ctx.Err() == nil // The cause of ctx may match ErrHeld too.
	switch {
	case busy && policy == waitIfBusy:
		l, err = t.obtain(ctx, modeWait)
	case errors.Is(err, ErrUnavailable): // Lock allows for a slower backend than TryLock.
		ctx, cancel := context.WithDeadline(ctx, giveUp)
		defer cancel()
		l, err = t.obtain(ctx, modeWait)
	}
	return l, busy, err
}
