package pawl

import (
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// closeGrace bounds how long Close waits for background work, once before it cancels that work and once after.
const closeGrace = 2 * time.Second

func (c *core) close() error {
	var after deferred
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.closeQueuesLocked()
	for _, h := range slices.Clone(c.timers.holds) {
		if h.state == lingering {
			c.stopLingeringLocked(h)
		}
	}
	open := c.holdsInUseLocked()
	last := driver.Now()
	for _, h := range open {
		last = max(last, h.deadline)
		c.loseLocked(h, Closing, nil, &after)
	}
	c.mu.Unlock()
	after.run()

	c.unreleasedCount.Wait(last.Until())
	var errs []error
	c.mu.Lock()
	for _, h := range open {
		if h.leases != nil {
			errs = append(errs, fmt.Errorf("pawl: close: %q was not unlocked; it expires by itself", h.Name))
		}
	}
	c.mu.Unlock()

	c.tasks.Wait(closeGrace)
	c.cancel()
	c.mu.Lock()
	c.abandonCleanupsLocked()
	c.mu.Unlock()
	c.tasks.Wait(closeGrace)
	c.stopTimers()
	return join(append(errs, c.d.Close())...)
}

// closeQueuesLocked ends every wait. A waiter whose request is in flight ends when it has the response.
func (c *core) closeQueuesLocked() {
	for _, q := range c.queues {
		for _, list := range []*waitList{&q.locks, &q.tries, &q.ordered} {
			for w := list.head; w != nil; {
				next := w.next
				if w.state == requesting {
					c.tasks.Add(1) // setStateLocked subtracts it
				} else {
					c.finishLocked(w, nil, wrap("lock", w.t.name, ErrClosed))
					w.wake()
				}
				w = next
			}
		}
		c.dispatchLocked(q)
	}
}

// trackUnreleasedLocked makes Close wait for h, which is lost but still needs its release. It is forgotten at its
// deadline, because its holder may never call Unlock.
func (c *core) trackUnreleasedLocked(h *hold) {
	c.unreleasedCount.Add(1)
	c.unreleased[h] = time.AfterFunc(h.deadline.Until(), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.forgetUnreleasedLocked(h)
	})
}

// forgetUnreleasedLocked undoes trackUnreleasedLocked, if that was called for h.
func (c *core) forgetUnreleasedLocked(h *hold) {
	if timer := c.unreleased[h]; timer != nil {
		timer.Stop()
		delete(c.unreleased, h)
		c.unreleasedCount.Add(-1)
	}
}

// holdsInUseLocked returns the holds that an Unlock is still to release.
func (c *core) holdsInUseLocked() []*hold {
	var holds []*hold
	for _, h := range c.timers.holds {
		if h.state == active {
			holds = append(holds, h)
		}
	}
	for h := range c.unreleased {
		holds = append(holds, h)
	}
	return holds
}
