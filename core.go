package pawl

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// How the implementation fits together.
//
// Lock makes a waiter (waiter.go) and adds it to the localQueue of its name (queue.go). One waiter of the queue, the
// contender, sends requests to the backend (acquire.go, attempt.go); the others sleep. A request that is granted
// becomes a hold (hold.go), and the caller gets a Lease on it. One timer renews all holds and ends those whose deadline
// passes (keepalive.go).
//
// Unlock ends the Lease. If it was the last one on its hold, the hold is handed off to the next local waiter, lingers,
// or is released (release.go). A release or a request with an unknown outcome is retried in the background
// (cleanup.go). User code runs in the caller's goroutine or in a callbackQueue (callback.go), and nowhere else.

// core is the state that a Client shares with the views that With returns.
//
// mu guards the fields below it and all queues, waiters, holds and leases. Functions whose names end in Locked need it.
// It is never held across a driver call, a callback or a wait.
type core struct {
	d       driver.Driver
	limiter driver.Limiter // nil if the backend has no size limits
	id      string         // the prefix of all hold IDs
	host    string
	seq     atomic.Int64    // the suffix of the last hold ID
	base    context.Context // for background requests; Close cancels it
	cancel  context.CancelFunc
	tasks   task.Group // background work and requests that Close waits for
	waiters sync.Pool
	latency latency

	timerPerRequest bool // tests set it to switch off the shortcut in timerless.go

	reported     task.Seen // notices that are reported only once
	events, logs callbackQueue

	mu       sync.Mutex
	closed   bool
	queues   map[queueKey]*localQueue
	timers   holdTimers
	cleanups cleanupQueue
	timeouts map[time.Duration]*sharedTimeout

	unreleased      map[*hold]*time.Timer // holds that are lost, but stay in the backend until Unlock or their deadline
	unreleasedCount task.Group            // lets Close wait until unreleased is empty
}

func newCore(d driver.Driver) *core {
	c := &core{d: d, id: newUUID(), queues: map[queueKey]*localQueue{}, timeouts: map[time.Duration]*sharedTimeout{}}
	c.unreleased = map[*hold]*time.Timer{}
	c.limiter, _ = d.(driver.Limiter)
	c.host, _ = os.Hostname()
	c.base, c.cancel = context.WithCancel(context.Background())
	c.timers.init()
	c.cleanups.init()
	c.initCallbacks()
	return c
}

var pid = os.Getpid() // cached: it is a system call

func newUUID() string {
	b := make([]byte, 16)
	rand.Read(b)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// limits returns the size limits of the backend.
func (c *core) limits() driver.Limits {
	if c.limiter == nil {
		return driver.Limits{}
	}
	return c.limiter.Limits()
}

// deferred collects work that must run once core.mu is unlocked, chiefly the cancellation of contexts. It never holds
// user code: that goes to a callbackQueue.
type deferred []func()

func (d *deferred) add(f func()) { *d = append(*d, f) }

// run calls the functions in order and empties d.
func (d *deferred) run() {
	for _, f := range *d {
		f()
	}
	*d = nil
}
