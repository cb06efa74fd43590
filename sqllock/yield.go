package sqllock

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
)

// This file decides when a listener yields its connection, which may be the only one that the application leaves free,
// and when it tries again. Meanwhile the poller and the hold monitor poll.

var errYielded = errors.New("a request needed the listener's connection, and the pool had no other")

// maxYieldBackoff limits the wait of [listener.awaitRoom].
const maxYieldBackoff = time.Minute

// poolIdentity returns what identifies the pool in package listeners.
func (d *Driver) poolIdentity() any {
	if d.pool != nil {
		return d.pool
	}
	return d.db.Source
}

// connectOrReclaim is [Driver.connect], but makes the listeners of the pool yield if the call is starved.
func (d *Driver) connectOrReclaim(ctx context.Context, maxDelay func() time.Duration) (*conn, error) {
	if d.product.notifies {
		stop := listeners.YieldIf(d.poolIdentity(), func(waited time.Duration) bool { return d.isStarved(waited, maxDelay()) })
		defer stop()
	}
	return d.connect(ctx)
}

// isStarved reports whether a call has waited too long for a connection. Only the time in which the driver has got none
// counts, since a pool that is merely busy keeps serving it.
func (d *Driver) isStarved(waited, maxDelay time.Duration) bool {
	connectedAt := driver.Instant(d.connectedAt.Load())
	stalled := min(waited, driver.Now().Sub(connectedAt))
	if d.poolExhausted() != nil {
		return stalled >= maxDelay
	}

	// The call waits for the server, and a new connection takes several round trips.
	return stalled >= max(maxDelay, dbconn.MinSilence)+8*d.clock.roundTrip()
}

// maxListenerDelay returns the shortest delay that the requests allow which lack only a connection, or never.
func (s *scheduler) maxListenerDelay() time.Duration {
	now, limit := time.Now(), s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()

	shortest := never
	for _, r := range s.pending {
		if s.canRunLocked(r, now, limit) {
			shortest = min(shortest, r.maxListenerDelay())
		}
	}
	return shortest
}

// maxListenerDelay returns for how long listeners may keep a connection from a request. A late renewal can cost a lease,
// so one with a TTL of 3 s allows only 300 ms.
func (r *request) maxListenerDelay() time.Duration {
	return min(r.timeout/10, listeners.MaxDelay(r.ctx))
}

// awaitRoom waits until the pool has the two free connections that a listener needs to start. A busy pool never shows
// those, so it also returns after a backoff. That grows with the attempts that have failed in a row, because each of them
// delays the requests on a pool that has only one free.
func (l *listener) awaitRoom(ctx context.Context, failures int) {
	end := time.Now().Add(task.Backoff(listenRetry, maxYieldBackoff, failures-1))
	for task.Sleep(ctx, listenRetry) && time.Now().Before(end) {
		if limit, inUse, _ := l.driver.poolStats(); limit == 0 || limit-inUse >= 2 {
			return
		}
	}
}
