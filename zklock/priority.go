package zklock

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// renewalPriority tells new acquisitions when to wait. A server handles the requests of a session in order, so a renewal
// cannot overtake them: it gets through in time only if no more are sent.
type renewalPriority struct {
	slow    atomic.Int32 // renewals that have used a quarter of their time
	retryBy atomic.Int64 // a driver.Instant by which the client repeats a renewal that has timed out
}

// acquisitionsWait reports whether a renewal is slow, or has timed out and is about to be repeated.
func (p *renewalPriority) acquisitionsWait() bool {
	if p.slow.Load() > 0 {
		return true
	}
	retryBy := driver.Instant(p.retryBy.Load())
	return retryBy != 0 && retryBy.Until() > 0
}

// track observes a renewal of holds with the given TTL until done is called. ctx must have a deadline.
func (p *renewalPriority) track(ctx context.Context, ttl time.Duration) (done func()) {
	deadline, _ := ctx.Deadline()
	timer := time.AfterFunc(time.Until(deadline)/4, func() { p.slow.Add(1) })
	return func() {
		var retryBy driver.Instant
		if ctx.Err() != nil {
			retryBy = driver.Now().Add(min(ttl/10, 2*time.Second))
		}
		p.retryBy.Store(int64(retryBy))
		if !timer.Stop() {
			p.slow.Add(-1)
		}
	}
}
