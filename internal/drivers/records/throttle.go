package records

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// The mean pause after a ThrottledError without RetryAfter doubles from the first of these to the second.
	minThrottleBackoff = 100 * time.Millisecond
	maxThrottleBackoff = time.Second

	// throttleMemory is how long after a pause the next one counts as its successor.
	throttleMemory = 2 * second

	// requestTime is what a request should have left after a pause. With less, it risks an unknown outcome.
	requestTime = 400 * time.Millisecond

	// earlyRenewalsPerTTL limits the pause of a renewal to this part of its TTL, since RetryAfter can exceed a TTL. With a
	// TTL of 30 s and a RetryAfter of 32 s, a renewal is repeated after 3 s, and all other requests wait for 32 s.
	earlyRenewalsPerTTL = 10
)

// throttle is the pause that the backend has asked for, for the requests of one name.
type throttle struct {
	last     *ThrottledError // nil: there was none
	received int64           // the local time of last
	until    int64           // the local time at which the pause ends
	streak   int             // pauses in quick succession
}

// RetryDelay tells the client that the backend responds, so that a TryLock retries for all of its time.
func (t *ThrottledError) RetryDelay() time.Duration { return t.RetryAfter }

// pause returns how long to wait if that many pauses came just before. It is never shorter than the backend asked for,
// up to a minute.
func (t *ThrottledError) pause(earlier int) time.Duration {
	if t.RetryAfter <= 0 {
		return task.Jitter(task.Backoff(minThrottleBackoff, maxThrottleBackoff, earlier))
	}
	return min(t.RetryAfter, time.Minute) + task.Jitter(minThrottleBackoff/2)
}

// note reports whether err asks for a pause, and starts that pause. It never shortens one that has begun.
func (t *throttle) note(err error) bool {
	throttled, ok := errors.AsType[*ThrottledError](err)
	if !ok {
		return false
	}
	now := localNow()
	if now-t.until > throttleMemory {
		t.streak = 0
	}
	t.last, t.received = throttled, now
	t.until = max(t.until, now+throttled.pause(t.streak).Microseconds())
	t.streak++
	return true
}

// left returns how long req must still wait. It is not positive if req may be sent.
func (t *throttle) left(req *request) time.Duration {
	if t.last == nil {
		return 0
	}
	until := t.until
	if req.renews != nil {
		until = min(until, t.received+req.timeout.Microseconds()/earlyRenewalsPerTTL)
	}
	return duration(until - localNow())
}

// awaitThrottle returns nil when the request may be sent. It fails at once if ctx would end too soon after that. While
// it waits, a renewal can use the entry, and may be throttled in turn.
func (x *execution) awaitThrottle(ctx context.Context) error {
	t := &x.entry.throttle
	for wait := t.left(x.req); wait > 0; wait = t.left(x.req) {
		if !hasTime(ctx, wait+min(wait, requestTime)) {
			return &ThrottledError{RetryAfter: wait, Err: t.last.Err}
		}
		resumed := x.access.pause(ctx, wait)
		if !resumed {
			break
		}
	}
	return ctx.Err()
}
