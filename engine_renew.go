package pawl

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file renews leases. One timer for each client calls onTimer, which ends the holds whose time has passed and
// gives the others that are due to renew, in one batch for each TTL.

// onTimer handles all holds that are due.
func (c *core) onTimer() {
	var after deferred
	byTTL := map[time.Duration][]*hold{}
	c.mu.Lock()
	t := &c.timers
	t.armed = 0
	now := driver.Now()

	for len(t.holds) > 0 && t.holds[0].due <= now {
		switch h := t.holds[0]; {
		case now >= h.deadline:
			c.loseLocked(h, Expired, h.renewErr, &after)
		case h.endAt != 0 && now >= h.endAt && h.state == lingering:
			c.stopLingeringLocked(h)
		case h.endAt != 0 && now >= h.endAt:
			c.loseLocked(h, TooLong, nil, &after)
		default:
			h.renewing = make(chan struct{})
			byTTL[h.TTL] = append(byTTL[h.TTL], h)
			t.update(h)
		}
	}

	for ttl, batch := range byTTL {
		// The earliest deadline of the batch bounds the request.
		timeout := min(max(ttl/4, 20*time.Millisecond), releaseTimeout)
		args := make([]driver.Hold, len(batch))
		for i, h := range batch {
			timeout = min(timeout, max(h.deadline.Sub(now), time.Millisecond))
			args[i] = h.Hold
		}
		c.tasks.Go(func() { c.renew(batch, args, timeout) })
	}

	c.armTimerLocked()
	c.mu.Unlock()
	after.run()
}

// renew extends a batch of holds with one driver call.
func (c *core) renew(batch []*hold, args []driver.Hold, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(c.base, timeout)
	sent := driver.Now()
	errs := c.driver.Renew(ctx, args)
	cancel()
	for len(errs) < len(batch) {
		errs = append(errs, errors.New("the driver returned no result for this hold"))
	}
	var after deferred
	c.mu.Lock()
	now := driver.Now()
	if slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.Is(err, ErrNotHeld) }) {
		c.downtime.OnResponse(sent)
	} else {
		c.downtime.OnFailure(sent)
	}
	for i, h := range batch {
		close(h.renewing)
		h.renewing = nil
		if h.live() {
			c.onRenewedLocked(h, errs[i], sent, now, &after)
		}
	}
	c.armTimerLocked()
	c.mu.Unlock()
	after.run()
}

// onRenewedLocked applies the result of a renewal.
func (c *core) onRenewedLocked(h *hold, err error, sent, now driver.Instant, after *deferred) {
	for l := h.leases; l != nil; l = l.next {
		if trace := l.trace; trace != nil {
			c.events.add(func() { trace.emit(Event{Op: Renewed, Token: l.token, Took: now.Sub(sent), Err: err}) })
		}
	}
	failure := lockerr.WithReason(err, h.renewErr)
	switch {
	case now >= h.deadline:
		c.loseLocked(h, Expired, cmp.Or(failure, h.renewErr), after)
		return
	case errors.Is(err, ErrNotHeld):
		c.loseLocked(h, Revoked, nil, after)
		return
	case err == nil:
		h.deadline = max(h.deadline, sent.Add(h.client.opts.validity(h.TTL)))
		h.renewAt = c.timers.renewalTime(sent, h.TTL)
	default:
		h.renewAt = now.Add(task.Jitter(min(max(h.TTL/20, 2*time.Millisecond), time.Second)))
	}
	h.renewErr = failure
	c.timers.update(h)
}

// holdTimers orders the live holds of a client by what is due next: a renewal, the deadline, or the end of MaxHold or
// Linger. One timer serves all of them, and no goroutine waits.
type holdTimers struct {
	holds []*hold // a heap by due
	timer *time.Timer
	armed driver.Instant // when the timer fires; 0 if it is not running
	phase float64        // this client's offset in the renewal grid
}

// maxTimerDelay bounds how late a loss is noticed after a suspend, during which timers do not run.
const maxTimerDelay = time.Second

func (t *holdTimers) init() { t.phase = rand.Float64() }

func (t *holdTimers) Len() int           { return len(t.holds) }
func (t *holdTimers) Less(i, j int) bool { return t.holds[i].due < t.holds[j].due }

func (t *holdTimers) Swap(i, j int) {
	t.holds[i], t.holds[j] = t.holds[j], t.holds[i]
	t.holds[i].index, t.holds[j].index = int32(i), int32(j)
}

func (t *holdTimers) Push(x any) {
	h := x.(*hold)
	h.index = int32(len(t.holds))
	t.holds = append(t.holds, h)
}

func (t *holdTimers) Pop() any {
	n := len(t.holds) - 1
	h := t.holds[n]
	t.holds[n] = nil
	t.holds = t.holds[:n]
	return h
}

func (t *holdTimers) add(h *hold) {
	h.due = h.nextDue()
	heap.Push(t, h)
}

func (t *holdTimers) update(h *hold) {
	h.due = h.nextDue()
	heap.Fix(t, int(h.index))
}

func (t *holdTimers) remove(h *hold) { heap.Remove(t, int(h.index)) }

// renewalTime returns when to renew a hold whose last request was sent at sent: after a third of the TTL, moved to a
// grid of thirtieths. So many holds share one request, and many clients do not share one instant. Observers of other
// processes rely on that rate: see driverkit.RenewalsPerTTL.
func (t *holdTimers) renewalTime(sent driver.Instant, ttl time.Duration) driver.Instant {
	step := max(ttl/30, time.Millisecond)
	offset := driver.Instant(t.phase * float64(step))
	at := sent.Add(ttl/driverkit.RenewalsPerTTL-time.Duration(rand.Int64N(int64(step)))) - offset
	n := (at + driver.Instant(step) - 1) / driver.Instant(step)
	return n*driver.Instant(step) + offset
}

func (h *hold) nextDue() driver.Instant {
	at := h.deadline
	if h.renewAt != 0 && h.renewing == nil {
		at = min(at, h.renewAt)
	}
	if h.endAt != 0 {
		at = min(at, h.endAt)
	}
	return at
}

// setEndLocked sets when the MaxHold or the Linger of h ends; 0 means never.
func (c *core) setEndLocked(h *hold, at driver.Instant) {
	if h.endAt != at {
		h.endAt = at
		c.timers.update(h)
		c.armTimerLocked()
	}
}

// armTimerLocked makes the timer fire in time for the first hold that is due.
func (c *core) armTimerLocked() {
	t := &c.timers
	if len(t.holds) == 0 {
		return
	}
	if t.armed != 0 && t.armed <= t.holds[0].due { // it is never armed for more than maxTimerDelay ahead
		return
	}
	now := driver.Now()
	t.armed = min(t.holds[0].due, now.Add(maxTimerDelay))
	d := max(t.armed.Sub(now), 0)
	if t.timer == nil {
		t.timer = time.AfterFunc(d, c.onTimer)
	} else {
		t.timer.Reset(d)
	}
}

func (c *core) stopTimers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.timeouts {
		t.cancel()
	}
	if c.timers.timer != nil {
		c.timers.timer.Stop()
	}
}
