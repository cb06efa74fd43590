package sqllock

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/periodic"
)

// This file watches the holds of this driver between their renewals, as wait_poller.go watches its waiters.

// longHold is the age from which a hold is worth a listening connection.
const longHold = 50 * time.Millisecond

// holdMonitor keeps the listener running while the driver has long holds, so that a holder learns at once that its hold
// is lost or wanted. While the listener has yielded, it polls their rows instead. It also signals holds that have expired.
// It runs only if the server can notify.
type holdMonitor struct {
	driver *Driver
	worker periodic.Worker
	stale  atomic.Bool // notifications may have been missed

	// Used only by the worker.
	listening listenerUse
	pollAt    time.Time // when to read the holds again, if the listener has yielded
}

func (m *holdMonitor) exit() { m.driver.listener.release(&m.listening) }

// recheck reads the rows of all holds, for what happened while the listener was not live.
func (m *holdMonitor) recheck() {
	m.stale.Store(true)
	m.worker.RunWithin(0)
}

func (m *holdMonitor) round() time.Duration {
	stale := m.stale.Swap(false)
	polls := m.driver.listener.yields.Load() > 0
	if stale || polls && time.Until(m.pollAt) <= 0 {
		m.readHolds()
		m.pollAt = time.Now().Add(idlePollInterval)
	}

	var expired []string
	next, long := never, false
	all := &m.driver.subscribers
	all.mu.Lock()
	for id, s := range all.holds {
		switch left, young := s.expires.Until(), longHold-time.Since(s.granted); {
		case left <= 0:
			expired = append(expired, id)
		case young > 0:
			next = min(next, young)
		default:
			long = true
			next = min(next, left, periodic.Linger)
		}
	}
	all.mu.Unlock()

	for _, id := range expired {
		m.driver.deliver(id, driver.Lost)
	}
	if long {
		m.driver.listener.retain(&m.listening)
	}
	if long && polls {
		next = min(next, time.Until(m.pollAt))
	}
	return max(next, minExpiryDelay)
}

func (m *holdMonitor) readHolds() {
	m.driver.subscribers.mu.Lock()
	holds := slices.Collect(maps.Values(m.driver.subscribers.holds))
	m.driver.subscribers.mu.Unlock()
	for batch := range slices.Chunk(holds, 1000) {
		names := make([]string, len(batch))
		for i, s := range batch {
			names[i] = s.name
		}
		snap, err := m.driver.read(m.driver.life, "read holds", names)
		if err != nil || snap.readOnly {
			return // Renewals find what is lost.
		}
		for _, s := range batch {
			r := snap.record(s.name)
			r.Purge(snap.Now)
			if r.Find(driver.Hold{ID: s.id}) == nil {
				m.driver.deliver(s.id, driver.Lost)
			} else if len(r.Queue) > 0 {
				m.driver.deliver(s.id, driver.Wanted)
			}
		}
	}
}
