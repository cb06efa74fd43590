package sqllock

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file passes signals to the waiters and holders of this driver, whether they come from a notification, a poll or
// one of its own writes.

// subscriber receives the signals for one waiter or one hold.
type subscriber struct {
	driverkit.Notifier
	id         string
	name       string // as stored
	ttl        time.Duration
	notifiedAt atomic.Int64                  // the start of the last grace period that it was told about
	position   atomic.Pointer[queuePosition] // at its last refusal; set before queued

	// Guarded by subscribers.mu.
	queued  bool
	pollAt  time.Time // when the row of a waiter must be read; zero: no poll is scheduled
	granted time.Time
	expires driver.Instant
}

func (d *Driver) newSubscriber(r *driver.Request) *subscriber {
	return &subscriber{id: r.ID, name: d.storedName(r.Name), ttl: r.TTL, Notifier: driverkit.Notifier{Notify: r.Notify}}
}

// notifyOnce signals the grace period that begins at the given time, unless it has done so before.
func (s *subscriber) notifyOnce(at int64) {
	previous := s.notifiedAt.Swap(at)
	if previous != at {
		s.Send(driver.Changed)
	}
}

// subscribers is the registry of everybody in this driver who wants signals.
type subscribers struct {
	mu      sync.Mutex
	waiters map[string]*subscriber // by ID
	holds   map[string]*subscriber // by ID; only if the server can notify
	watches map[*watch]struct{}
}

func (all *subscribers) addWaiter(s *subscriber) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.waiters[s.id] = s
}

// removeWaiter removes a waiter, which may be added again.
func (all *subscribers) removeWaiter(s *subscriber) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.waiters[s.id] == s {
		delete(all.waiters, s.id)
		s.queued = false
	}
}

// stop ends all signals to s. None is in progress when it returns.
func (all *subscribers) stop(s *subscriber) {
	all.mu.Lock()
	delete(all.waiters, s.id)
	delete(all.holds, s.id)
	all.mu.Unlock()
	s.Stop()
}

// released ends all signals about a hold.
func (all *subscribers) released(id string) {
	all.mu.Lock()
	s := all.holds[id]
	all.mu.Unlock()
	if s != nil {
		all.stop(s)
	}
}

// renewed records when a hold expires.
func (all *subscribers) renewed(h driver.Hold, sent driver.Instant) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.holds[h.ID]; s != nil {
		s.expires = max(s.expires, sent.Add(h.TTL))
	}
}

// polled returns the waiters that are in a queue, and the watches.
func (all *subscribers) polled() (waiters []*subscriber, watches []*watch) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.waiters {
		if s.queued {
			waiters = append(waiters, s)
		}
	}
	return waiters, slices.Collect(maps.Keys(all.watches))
}

// pollWithin schedules a poll for some waiters, unless they have an earlier one.
func (all *subscribers) pollWithin(delay time.Duration, waiters ...*subscriber) {
	at := time.Now().Add(delay)
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range waiters {
		if s.pollAt.IsZero() || at.Before(s.pollAt) {
			s.pollAt = at
		}
	}
}

// untilPoll returns the time until the first poll that is scheduled for some waiters.
func (all *subscribers) untilPoll(waiters []*subscriber) time.Duration {
	all.mu.Lock()
	defer all.mu.Unlock()
	now, first := time.Now(), never
	for _, s := range waiters {
		first = min(first, s.pollAt.Sub(now))
	}
	return first
}

// beginPoll clears the schedule of waiters whose rows are about to be read.
func (all *subscribers) beginPoll(waiters []*subscriber) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range waiters {
		s.pollAt = time.Time{}
	}
}

// allWaiters includes those whose Try is in flight.
func (all *subscribers) allWaiters() []*subscriber {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Collect(maps.Values(all.waiters))
}

// recipient returns who gets a signal for an ID, or nil. A hold that is lost is removed.
func (all *subscribers) recipient(id string, signal driver.Signal) *subscriber {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.holds[id]
	if s == nil || signal == driver.Changed {
		return all.waiters[id]
	}
	if signal == driver.Lost {
		delete(all.holds, id)
	}
	return s
}

// waiterQueued starts polling for a waiter.
func (d *Driver) waiterQueued(s *subscriber, position queuePosition) {
	s.position.Store(&position)
	d.subscribers.mu.Lock()
	s.queued = d.subscribers.waiters[s.id] == s
	d.subscribers.mu.Unlock()
	d.poller.add(s)
	d.heartbeat.worker.RunWithin(0)
}

// granted turns a waiter into a hold.
func (d *Driver) granted(s *subscriber, g driver.Grant) {
	d.subscribers.mu.Lock()
	delete(d.subscribers.waiters, s.id)
	if d.product.notifies {
		s.granted = time.Now()
		s.expires = g.Sent.Add(g.TTL)
		d.subscribers.holds[s.id] = s
	}
	d.subscribers.mu.Unlock()
	if d.product.notifies {
		d.holdMonitor.worker.RunWithin(longHold)
	}
}

// deliver passes a signal to a waiter or a hold of this driver.
func (d *Driver) deliver(id string, signal driver.Signal) {
	if s := d.subscribers.recipient(id, signal); s != nil {
		s.Send(signal)
	}
}

// deliverOwn delivers the notifications of a write that are addressed to this driver.
func (d *Driver) deliverOwn(w *write) {
	for _, n := range w.Notifications {
		switch {
		case n.Process != d.process:
		case n.Signal != driver.Changed:
			d.deliver(n.ID, n.Signal)
		case w.delayOf(n) > 0:
			d.poller.pollFor(n.ID, w.delayOf(n))
		default:
			if s := d.subscribers.recipient(n.ID, n.Signal); s != nil {
				s.notifyOnce(n.At)
			}
		}
	}
}
