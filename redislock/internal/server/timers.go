package server

import (
	"sync"
	"time"
)

// maxSpareTimers bounds the memory that a burst of requests leaves behind.
const maxSpareTimers = 512

// timers reuses the timers of requests, which almost never fire. A new one takes three allocations.
type timers struct {
	mu    sync.Mutex
	spare []*time.Timer
}

// start returns a timer that fires at a deadline.
func (ts *timers) start(deadline time.Time) *time.Timer {
	ts.mu.Lock()
	n := len(ts.spare)
	if n == 0 {
		ts.mu.Unlock()
		return time.NewTimer(time.Until(deadline))
	}
	t := ts.spare[n-1]
	ts.spare = ts.spare[:n-1]
	ts.mu.Unlock()
	t.Reset(time.Until(deadline))
	return t
}

// recycle stops a timer, which its caller must not use again.
func (ts *timers) recycle(t *time.Timer) {
	stopped := t.Stop()
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if stopped && len(ts.spare) < maxSpareTimers {
		ts.spare = append(ts.spare, t)
	}
}
