package pawl

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync"

	"github.com/pawl-lock/pawl/internal/task"
)

// This file keeps hooks and loggers from harming the client: it calls them in the background, and recovers their
// panics. It also ends the process after a panic that the client cannot survive.

// maxCallbacks bounds a callbackQueue. It is large enough for one event about each of 100,000 leases.
const maxCallbacks = 1 << 17

// callbackQueue calls user code (a logger, OnEvent, Trace) in order, on a goroutine that does nothing else. Timers,
// renewals and driver notifications only add to it, so user code that is slow or blocks cannot delay them. The
// goroutine runs only while the queue is not empty.
type callbackQueue struct {
	tasks     *task.Group
	onDropped func(n int) // reports how many callbacks did not fit, once the queue has caught up

	mu      sync.Mutex
	pending []func()
	dropped int
	running bool
}

// add queues f, or drops it if the queue is full. It does not block, and may be called with core.mu held.
func (q *callbackQueue) add(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) >= maxCallbacks {
		q.dropped++
		return
	}
	q.pending = append(q.pending, f)
	if !q.running {
		q.running = true
		q.tasks.Go(q.run)
	}
}

func (q *callbackQueue) run() {
	finished := false
	defer func() {
		if !finished { // a callback called runtime.Goexit, as testing.T.Fatal does
			q.tasks.Go(q.run)
		}
	}()
	for f := q.next(); f != nil; f = q.next() {
		f()
	}
	finished = true
}

// next removes and returns the next callback. If there is none, it records that the goroutine stops, and returns nil.
func (q *callbackQueue) next() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) > 0 {
		f := q.pending[0]
		q.pending[0], q.pending = nil, q.pending[1:]
		return f
	}
	if n := q.dropped; n > 0 {
		q.dropped = 0
		return func() { q.onDropped(n) }
	}
	q.pending, q.running = nil, false
	return nil
}

// initCallbacks sets up the queues for events and for log records. They are separate so that a blocked logger does not
// hold back events.
func (c *core) initCallbacks() {
	for what, q := range map[string]*callbackQueue{"events": &c.events, "log records": &c.logs} {
		q.tasks = &c.tasks
		q.onDropped = func(n int) {
			c.client(Options{}).warn("pawl: dropped "+what+": the callback that receives them is too slow", "count", n)
		}
	}
}

// warn logs a warning in the background. It does not block, and may be called with core.mu held.
func (c *Client) warn(msg string, args ...any) {
	c.logs.add(func() {
		defer func() {
			if p := recover(); p != nil && c.reported.First("Logger panicked") {
				fmt.Fprintf(os.Stderr, "pawl: Options.Logger panicked: %v\n", p)
			}
		}()
		c.Logger().Warn(msg, args...)
	})
}

// recoverHook is deferred around a call of the named hook. It stops a panic, which would otherwise end the process or
// leave a lock held, and logs the first one.
func (c *Client) recoverHook(hook string) {
	if p := recover(); p != nil && c.reported.First(hook+" panicked") {
		c.warn("pawl: Options."+hook+" panicked", "panic", p, "stack", string(debug.Stack()))
	}
}

// crashOnPanic is deferred by Lock and Unlock while they change a queue on their caller's goroutine. A panic there, as
// of a driver or a context, can leave core.mu locked and the queue half changed. If the caller recovered, as net/http
// does, the client would neither renew nor cancel its other leases. So the panic is repeated on a new goroutine, where
// nothing can recover it.
func crashOnPanic() {
	value := recover()
	if value == nil {
		return
	}

	message := fmt.Sprintf("pawl: the client cannot continue after a panic: %v\n\n%s", value, debug.Stack())
	go func() { panic(message) }()
	select {}
}
