package main

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	// crowdPeriod is the time between two bursts of a client's crowd.
	crowdPeriod = 250 * time.Millisecond
	// contextPollInterval is how often a holder in the crowd checks its context.
	contextPollInterval = 25 * time.Millisecond
)

// runInCrowd is one of many goroutines that each try to acquire their own name, all at the same moment, so that the
// driver merges their requests. The crowds of all clients use the same names. With long, leases are held for around a
// TTL, so that many are renewed together and are held when a fault strikes.
func (w *worker) runInCrowd(name string, long bool) {
	if long && w.rand.IntN(slots) > 0 {
		time.Sleep(time.Second) // Otherwise the client that starts first would hold all these names.
	}
	for {
		select {
		case <-w.stop:
			return
		case <-time.After(w.untilNextBurst()):
		}
		duration := time.Duration(w.rand.IntN(2)) * contextPollInterval
		if long {
			duration = w.TTL/2 + time.Duration(w.rand.Int64N(int64(w.TTL)))
		}
		w.cycle(name, w.locks.Mutex(name).TryLock, 1, func(h *holding) { w.watchContext(h, duration) })
	}
}

// untilNextBurst returns the time until the client's next burst. The bursts of all clients overlap, in random order.
func (c *client) untilNextBurst() time.Duration {
	t := time.Duration(now())
	next := t/crowdPeriod + 1
	offset := rand.New(rand.NewPCG(uint64(next), uint64(c.Process))).Int64N(int64(crowdPeriod / 8))
	return next*crowdPeriod + time.Duration(offset) - t
}

// watchContext holds a lease like code that only knows its context, and records for how long that was live. It does
// not call Lease.Err meanwhile, which would notice the expiry and cancel the context itself.
//
// A poll counts only if the next one also finds the context live. When the machine stalls the whole process, the first
// poll afterwards races with the timer that cancels the context, and says nothing about pawl.
func (w *worker) watchContext(h *holding, duration time.Duration) {
	parent := context.Background()
	if w.rand.IntN(2) == 0 { // pawl derives a context differently from one that can be cancelled.
		var cancel context.CancelFunc
		parent, cancel = context.WithCancel(parent)
		defer cancel()
	}
	ctx := h.lease.Context(parent)
	if !h.poll() {
		return
	}
	previous := h.From
	for end := now().add(duration); !w.stopping(); {
		// While the hooks are blocked, only the end of the context ends the work.
		if now() >= end && !w.hooks.blocked.Load() {
			break
		}
		time.Sleep(contextPollInterval)
		t := now()
		if ctx.Err() != nil {
			return
		}
		h.LiveUntil, previous = previous, t
	}
	if t := now(); h.lease.Err() == nil {
		h.To = t
	}
}
