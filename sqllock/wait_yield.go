package sqllock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
)

// This file decides when a listener yields its connection, which may be the only one that the application or the server
// leaves free. It does so for a call that is starved: one whose wait for a connection has stalled for too long, as a
// [stallMeter] measures. Until the listener starts again ([listener.awaitRoom]), the poller and the hold monitor poll.

// connectOrReclaim is [Driver.connect], but makes the listeners of the pool yield whenever mustYield returns true for the
// stall of this call.
func (d *Driver) connectOrReclaim(ctx context.Context, mustYield func(stall) bool) (*conn, error) {
	if !d.product.notifies {
		return d.connect(ctx)
	}
	meter := stallMeter{driver: d}
	stop := listeners.YieldIf(d.poolIdentity(), func(waited time.Duration) bool { return mustYield(meter.measure(waited)) })
	defer stop()

	c, err := d.connect(ctx)
	if errors.Is(err, fault.ErrNoFurtherConnection) && mustYield(meter.measureRefused()) {
		listeners.Yield(d.poolIdentity())
	}
	return c, err
}

// hasStarvedRequest reports whether a request that lacks only a connection is starved, given the stall of a worker.
func (s *scheduler) hasStarvedRequest(stalled stall) bool {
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

// stall says for how much of its wait for a connection a call has seen no progress.
type stall struct {
	ofDriver time.Duration // the driver has got no connection
	ofPool   time.Duration // the pool has been full, and has served nobody; a pool that is merely busy keeps this short
}

// stallMeter measures the stall of one call.
type stallMeter struct {
	driver *Driver

	hasMeasured         bool
	lastTurnover        int64         // at the last measurement
	waitedUntilProgress time.Duration // how long the call had waited when the pool last had room or served somebody
}

// measure returns the stall of the call, which has waited for this long. Suppose that it has waited for 900 ms, that the
// driver has got its last connection 700 ms ago, and that the full pool has last served somebody 200 ms ago. Then the stall
// is 700 ms for the driver, and 200 ms for the pool, unless a new connection is on its way.
func (m *stallMeter) measure(waited time.Duration) stall {
	d := m.driver
	limit, inUse, _ := d.poolStats()
	hasRoom := limit == 0 || inUse < limit

	turnover := d.poolTurnover()
	if hasRoom || m.hasMeasured && turnover != m.lastTurnover {
		m.waitedUntilProgress = waited
	}
	m.hasMeasured, m.lastTurnover = true, turnover

	connectedAt := driver.Instant(d.connectedAt.Load())
	ofDriver := min(waited, driver.Now().Sub(connectedAt))
	if hasRoom || d.opener.Connecting() { // A new connection takes several round trips.
		ofDriver -= 8 * d.clock.RoundTrip()
	}
	return stall{ofDriver: ofDriver, ofPool: min(ofDriver, waited-m.waitedUntilProgress)}
}

// measureRefused returns the stall of a call whose new connection a full server has refused. The pool then cannot grow, and
// the call's earlier attempts count too.
func (m *stallMeter) measureRefused() stall {
	since := driver.Now().Sub(driver.Instant(m.driver.connectedAt.Load()))
	return stall{ofDriver: since, ofPool: since}
}
