package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file decides whether a missed tick is run late or skipped. That is decided when a node starts (firstTick), when
// it has finished with a tick (nextTick), and while it acquires the locks of a tick (await).

// firstTick returns the tick at which a node starts, which may have passed.
func (s *Schedule) firstTick(ctx context.Context) (time.Time, error) {
	if tick, ok := s.plan.(plan.Single); ok {
		return time.Time(tick), nil
	}
	now := time.Now()
	latest := plan.Last(s.plan, now)
	next := s.plan.Next(now)
	if latest.IsZero() && next.IsZero() {
		s.c.warn("pawl: the plan of a scheduled job has no ticks", "lock", s.name)
	}
	if err := s.checkZone(ctx, next); driverkit.Permanent(err) { // claim repeats the check if the backend has failed
		return next, err
	}
	switch {
	case latest.IsZero():
		return next, nil
	case s.periodic && !s.opts.SkipMissed:
		return latest, nil
	case s.isBeingRun(ctx, latest): // Its node may be about to stop, as in a rolling deployment.
		return latest, nil
	case s.opts.SkipMissed:
		return next, nil
	}
	first := next
	err := s.retry(ctx, latest, func() error {
		ran, err := s.ranBefore(ctx, latest)
		if ran {
			first = latest
		}
		return err
	})
	return first, err
}

// isBeingRun reports whether the history shows a run of tick in progress. It returns false if that cannot be read.
func (s *Schedule) isBeingRun(ctx context.Context, tick time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, min(historyTimeout, time.Until(s.deadline(tick))))
	defer cancel()
	job, _ := s.c.Job(ctx, s.name)
	return job.Running != nil && job.Running.Tick.Equal(tick)
}

// ranBefore reports whether the backend has the record of an earlier tick than latest, written under the same plan.
func (s *Schedule) ranBefore(ctx context.Context, latest time.Time) (bool, error) {
	next := latest
	for range rememberedTicks {
		tick := plan.Last(s.plan, next.Add(-1))
		if tick.IsZero() {
			break
		}
		result, found, err := s.lookUp(ctx, tick)
		if found || err != nil { // earlier releases and mutexes record no result
			return found && (len(result) == 0 || string(result) == string(tickResult(next))), err
		}
		next = tick
	}
	return false, nil
}

// nextTick returns the tick that a node turns to when it has finished with tick.
func (s *Schedule) nextTick(tick time.Time) (time.Time, error) {
	now := time.Now()
	switch next := s.plan.Next(tick); {
	case next.IsZero():
		return next, nil
	case !next.After(tick):
		return next, invalid("schedule %q: %v", s.name, plan.ErrStuck)
	case next.After(now):
		return next, nil
	case s.opts.SkipMissed:
		return s.plan.Next(now), nil
	default:
		if latest := plan.Last(s.plan, now); latest.After(next) {
			return latest, nil
		}
		return next, nil
	}
}

// deadline returns when tick is superseded: when the next tick is due on every node. The last tick of a plan is
// superseded when its record may have expired.
func (s *Schedule) deadline(tick time.Time) time.Time {
	if next := s.plan.Next(tick); !next.IsZero() {
		return next.Add(s.opts.Jitter)
	}
	return tick.Add(lastTickRetention)
}

func (s *Schedule) superseded(tick time.Time) bool { return time.Now().After(s.deadline(tick)) }

// Latency alone must not make nodes skip their ticks, or a job with a very short period would never run.
const (
	// A node does not wait for the job's mutex if the next tick follows its own within this many round trips. Such ticks
	// would join the queue faster than their nodes can skip them.
	queueRoundTrips = 5
	// Unless the backend has failed, a node that has the job's mutex runs a tick that is at most this many round trips old.
	skipRoundTrips = 20
)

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

	// A tick that an earlier run or a failure has delayed gives way to the next one, once that is due. A takeover does
	// not, unless SkipMissed is set: its run has begun on another node, and may have left work half done.
	old := time.Since(tick) > skipRoundTrips*s.c.latency.roundTrip()
	missed := s.opts.SkipMissed && (old || retried)
	delayed := (busy && old || retried) && !takeover
	if (missed || delayed) && s.superseded(tick) {
		turn.skip()
		return nil, driver.ErrDone
	}
	return turn, nil
}

// skip ends t without a run. It records the tick, or another node that waits for it would run it even later.
func (t *Turn) skip() { t.end(byAbort, t.record) }
