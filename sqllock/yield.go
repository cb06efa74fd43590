package sqllock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
)

// This file decides when a listener yields its connection, which may be the only one that the application or the server
// leaves free.
// It does so for a call that is starved: one whose wait for a connection has stalled for too long. stallmeter.go measures
// that stall. Until the listener starts again ([listener.awaitRoom]), the poller and the hold monitor poll.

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
