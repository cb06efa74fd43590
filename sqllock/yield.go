package sqllock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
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

// stall says for how much of its wait for a connection a call has seen no progress.
type stall struct {
	ofDriver time.Duration // the driver has got no connection
	ofPool   time.Duration // the pool has been full, and has served nobody; a pool that is merely busy keeps this short
}

// stallMeter measures the stall of one call.
type stallMeter struct {
	driver *Driver

	measured   bool
	turnover   int64         // at the last measurement
	progressAt time.Duration // how long the call had waited when the pool last had room or served somebody
}

func (m *stallMeter) measure(waited time.Duration) stall {
	d := m.driver
	limit, inUse, _ := d.poolStats()
	hasRoom := limit == 0 || inUse < limit

	turnover := d.poolTurnover()
	if hasRoom || m.measured && turnover != m.turnover {
		m.progressAt = waited
	}
	m.measured, m.turnover = true, turnover

	connectedAt := driver.Instant(d.connectedAt.Load())
	ofDriver := min(waited, driver.Now().Sub(connectedAt))
	if hasRoom || d.opener.Connecting() { // A new connection takes several round trips.
		ofDriver -= 8 * d.clock.roundTrip()
	}
	return stall{ofDriver: ofDriver, ofPool: min(ofDriver, waited-m.progressAt)}
}

// poolTurnover returns a number that changes whenever a full pool serves a caller. With database/sql it also changes
// when a caller stops waiting.
func (d *Driver) poolTurnover() int64 {
	if d.pool != nil {
		return d.pool.Stat().AcquireCount()
	}
	return int64(d.db.Stats().WaitDuration)
}

// connectOrReclaim is [Driver.connect], but makes the listeners of the pool yield if the call is starved.
func (d *Driver) connectOrReclaim(ctx context.Context, isStarved func(stall) bool) (*conn, error) {
	if d.product.notifies {
		meter := stallMeter{driver: d}
		stop := listeners.YieldIf(d.poolIdentity(), func(waited time.Duration) bool { return isStarved(meter.measure(waited)) })
		defer stop()
	}
	return d.connect(ctx)
}

// isStarved reports whether a request that lacks only a connection is starved, given the stall of a worker.
func (s *scheduler) isStarved(stalled stall) bool {
	now, limit := time.Now(), s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.ContainsFunc(s.pending, func(r *request) bool { return s.canRunLocked(r, now, limit) && r.isStarved(stalled) })
}

// isStarved reports whether the listeners must yield to a request. With a TTL of 3 s, it allows a stall of 300 ms.
//
// A late renewal can cost a lease, and a late release blocks others. So those two do not rely on a pool that serves only
// the application, nor on a new connection that does not open.
func (r *request) isStarved(stalled stall) bool {
	maxDelay := min(r.timeout/10, listeners.MaxDelay(r.ctx))
	if r.ofHolder {
		return stalled.ofDriver >= maxDelay
	}
	return stalled.ofPool >= maxDelay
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
