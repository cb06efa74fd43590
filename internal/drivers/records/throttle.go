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
)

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

// noteThrottle reports whether err asks for a pause, and starts that pause.
func (e *entry) noteThrottle(err error) bool {
	t, ok := errors.AsType[*ThrottledError](err)
	if !ok {
		return false
	}
	now := localNow()
	if now-e.notBefore > throttleMemory {
		e.throttles = 0
	}
	e.throttled = t
	e.notBefore = now + t.pause(e.throttles).Microseconds()
	e.throttles++
	return true
}

// awaitThrottle returns nil when a request for e may be sent. It fails at once if ctx would end too soon after that.
func (d *Driver) awaitThrottle(ctx context.Context, e *entry) error {
	wait := duration(e.notBefore - localNow())
	if e.throttled == nil || wait <= 0 {
		return ctx.Err()
	}
	deadline, ok := ctx.Deadline()
	if ok && time.Until(deadline)-wait < min(wait, requestTime) {
		return &ThrottledError{RetryAfter: wait, Err: e.throttled.Err}
	}
	task.Sleep(ctx, wait)
	return ctx.Err()
}
