package pawl

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file makes the contexts of waits and requests. A request has a timeout and its caller's values, but never its
// caller's cause.

// sharedTimeout is a context with a timeout that many requests use. A context with a timer for each request would add
// nine allocations and a third of the processor time to BenchmarkCycle.
type sharedTimeout struct {
	ctx     context.Context
	cancel  context.CancelFunc
	created driver.Instant
}

// maxSharedTimeouts bounds the cache for a program that computes its TTLs.
const maxSharedTimeouts = 64

// sharedTimeoutLocked returns a context that ends after d, or up to a twentieth of d earlier.
func (c *core) sharedTimeoutLocked(d time.Duration) context.Context {
	now := driver.Now()
	t := c.timeouts[d]
	if t == nil || now.Sub(t.created) > d/20 {
		if t == nil && len(c.timeouts) >= maxSharedTimeouts {
			clear(c.timeouts)
		}
		t = &sharedTimeout{created: now}
		t.ctx, t.cancel = context.WithTimeoutCause(context.Background(), d, errNoResponse)
		c.timeouts[d] = t
	}
	return t.ctx
}

// withTimeout is context.WithTimeoutCause with the cause errNoResponse. It is cheaper if ctx never ends.
func (c *core) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if ctx.Done() != nil {
		return context.WithTimeoutCause(ctx, d, errNoResponse)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return &mergedContext{c.sharedTimeoutLocked(d), ctx}, func() {}
}

// limitWait returns a context that ends with ctx or after o.Wait.
func (o *Options) limitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.Wait == 0 {
		return ctx, func() {}
	}
	if at, ok := ctx.Deadline(); ok && time.Until(at) <= o.Wait {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, o.Wait)
}

// valuer is a context of which only the values matter.
type valuer interface{ Value(key any) any }

// mergedContext ends with one context and also has the values of another.
type mergedContext struct {
	context.Context
	values valuer
}

func (m *mergedContext) Value(key any) any {
	if v := m.Context.Value(key); v != nil { // context.Cause finds the cause through Value
		return v
	}
	return m.values.Value(key)
}
