package sqllock

import (
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/periodic"
)

// This file tells live waiters from those of a process that has died, which would block the queue. It writes this
// driver's heartbeat, and reads those of the others.

// The TTL of a heartbeat is that of the shortest hold that the driver waits for, within these bounds. So dead waiters
// block a name for no longer than one dead holder does.
const minHeartbeatTTL, maxHeartbeatTTL = 2 * time.Second, 10 * time.Second

// heartbeat keeps this driver's row in the process table fresh while it has waiters. Waiters of a process whose
// heartbeat has expired are removed by the others.
type heartbeat struct {
	driver *Driver
	worker periodic.Worker

	mu      sync.Mutex
	sent    time.Time
	sentTTL time.Duration
}

func (h *heartbeat) ttl() time.Duration {
	all := &h.driver.subscribers
	all.mu.Lock()
	defer all.mu.Unlock()
	ttl := maxHeartbeatTTL
	for _, s := range all.waiters {
		ttl = min(ttl, max(s.ttl, minHeartbeatTTL))
	}
	return ttl
}

// until returns the time until a fraction 1/n of the last heartbeat's TTL has passed. It is 0 if a shorter TTL is
// needed now.
func (h *heartbeat) until(n time.Duration) time.Duration {
	ttl := h.ttl()
	h.mu.Lock()
	defer h.mu.Unlock()
	if ttl < h.sentTTL {
		return 0
	}
	return max(time.Until(h.sent.Add(h.sentTTL/n)), 0)
}

// fresh reports whether at least half of the last heartbeat's TTL is left.
func (h *heartbeat) fresh() bool { return h.until(2) > 0 }

// invalidate makes the next heartbeat due, because the last one may have been rolled back.
func (h *heartbeat) invalidate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sentTTL = 0
}

// ensure sends a heartbeat unless the last one is fresh.
func (h *heartbeat) ensure(ctx context.Context, c *conn) error {
	if h.fresh() {
		return nil
	}
	return h.send(ctx, c)
}

func (h *heartbeat) send(ctx context.Context, c *conn) error {
	now, ttl := time.Now(), h.ttl()
	lifetime := ttl + 4*h.driver.clock.RoundTrip()
	n, err := rowsAffected(c.exec(ctx, "heartbeat", h.driver.process, lifetime.Microseconds()))
	if err == nil && n == 0 {
		err = c.requirePrimary(ctx)
	}
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sent = now
	h.sentTTL = ttl
	return nil
}

// round sends a heartbeat if a quarter of the last one's TTL has passed.
func (h *heartbeat) round() time.Duration {
	if waiters, _ := h.driver.subscribers.polled(); len(waiters) == 0 {
		return never
	}
	if h.until(4) == 0 {
		// The next round retries after an error.
		h.driver.withConnToWrite(h.driver.life, "heartbeat", func(ctx context.Context, c *conn) error {
			return c.dialect.transact(ctx, c, func() error { return h.send(ctx, c) })
		})
	}
	return max(h.until(4), maxPollInterval)
}

// loadHeartbeats reads which processes with waiters in a snapshot are alive.
func (c *conn) loadHeartbeats(ctx context.Context, s *snapshot) error {
	alive := make(map[string]bool)
	var processes []string
	for _, r := range s.order {
		for _, w := range r.Queue {
			if _, seen := alive[w.Process]; seen {
				continue
			}
			knownAlive := w.Process == c.driver.process && c.driver.heartbeat.fresh()
			alive[w.Process] = knownAlive
			if !knownAlive {
				processes = append(processes, w.Process)
			}
		}
	}
	s.alive = alive

	if len(processes) == 0 {
		return nil
	}
	return c.query(ctx, "alive", func(scan scanner) error {
		var process string
		err := scan(&process)
		alive[process] = true
		return err
	}, processes)
}

// removeDeadWaiters removes, in the background, the waiters of a name that a snapshot shows as dead.
func (d *Driver) removeDeadWaiters(storedName string, snap *snapshot) {
	r := &request{name: storedName, done: make(chan struct{}), apply: func(s *step, rec *record) error {
		removed := rec.RemoveDeadWaiters(func(p string) bool { return p == d.process || snap.isAlive(p) })
		if removed {
			rec.Advance(s.Now)
		}
		return nil
	}}
	d.life.Go(func() { d.do(d.life, "remove dead waiters", statementTimeout, r) }) // A later poll retries.
}

// recentlyActive is for how long after a write a row is assumed to be in use, and its waiters to be alive.
const recentlyActive = time.Second

func (r *record) isActive(now int64) bool { return now-r.changedAt < recentlyActive.Microseconds() }

// assumingLiveness returns the context for a Try. As a shortcut, a request that waits does not read the heartbeats of
// the waiters in a row that was just written. If one of them is dead, the request is queued behind it until the poller
// removes it.
func (s *step) assumingLiveness(r *driver.Request, rec *record) state.Step {
	current := s.Step
	// Any other request would fail because of a dead waiter, with ErrHeld or ErrMismatch.
	wouldQueue := r.Wait && rec.Kind == r.Kind.Family()
	if s.driver.uses(assumedLiveness) && wouldQueue && rec.isActive(s.Now) {
		current.Alive = func(string) bool { return true }
	}
	return current
}
