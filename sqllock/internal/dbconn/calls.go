package dbconn

// This file decides when a call that has a connection is ended, which closes that connection.
//
//   - Early, for a renewal that gets none. After a firewall has forgotten the connections, calls without a response can fill the
//     pool for longer than a lease lasts.
//   - Late, while the server refuses new connections. Otherwise the callers' deadlines would close those that are left.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// ErrInterrupted is the error of a call that has made room for a renewal. To its caller that is a timeout.
var ErrInterrupted = fmt.Errorf("no response while a renewal was waiting: %w", context.DeadlineExceeded)

// calls are the calls that have a connection.
type calls struct {
	mu      sync.Mutex
	running []*call // the oldest first
}

// call is the context of one of them. It has the deadline and the error of its caller's, although it may end at another time.
type call struct {
	context.Context
	caller context.Context
	cancel context.CancelCauseFunc
	began  time.Time
}

func (c *call) Deadline() (time.Time, bool) { return c.caller.Deadline() }

func (c *call) Err() error {
	err := c.Context.Err()
	switch {
	case err == nil:
		return nil
	case context.Cause(c.Context) == ErrInterrupted:
		return context.DeadlineExceeded
	}
	return cmp.Or(c.caller.Err(), err)
}

// Begin returns the context for the statements on one connection. The caller must call end after the last of them.
func (o *Opener) Begin(ctx context.Context) (_ context.Context, end func()) {
	c := &call{caller: ctx, began: time.Now()}
	if o.Refused() && ctx.Err() == nil {
		c.Context, c.cancel = outlast(ctx, MinSilence)
	} else {
		c.Context, c.cancel = context.WithCancelCause(ctx)
	}

	o.calls.mu.Lock()
	defer o.calls.mu.Unlock()
	o.calls.running = append(o.calls.running, c)
	return c, func() {
		c.cancel(nil)
		o.calls.mu.Lock()
		defer o.calls.mu.Unlock()
		o.calls.running = slices.DeleteFunc(o.calls.running, func(other *call) bool { return other == c })
	}
}

// outlast returns a context that ends that much later than parent.
func outlast(parent context.Context, grace time.Duration) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		task.Sleep(ctx, grace)
		cancel(context.Cause(parent))
	})
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// InterruptOldest ends the oldest call of [Opener.Begin], if that has lasted for the given time, and reports whether it did.
// One is enough, since its successor gets a new connection. If the server has only paused, each further one would cost it a
// session, and a caller its result. It ends none while the server refuses new connections, since that call may have the last.
func (o *Opener) InterruptOldest(age time.Duration) bool {
	if o.Refused() {
		return false
	}
	o.calls.mu.Lock()
	defer o.calls.mu.Unlock()
	running := o.calls.running
	if len(running) == 0 || time.Since(running[0].began) < age {
		return false
	}
	running[0].cancel(ErrInterrupted)
	return true
}
