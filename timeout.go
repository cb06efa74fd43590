package pawl

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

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

// releaseContextLocked returns the context for the release of h, or nil if the action is another one. It times out
// after releaseTimeout or at the deadline of h, whichever is first, but not in less than 100 ms.
func (c *core) releaseContextLocked(h *hold, a holdAction, now driver.Instant) (context.Context, context.CancelFunc) {
	if a != doRelease {
		return nil, nil
	}
	if d := max(h.deadline.Sub(now), 100*time.Millisecond); d < releaseTimeout {
		return context.WithTimeout(context.Background(), d)
	}
	return c.sharedTimeoutLocked(releaseTimeout), func() {}
}

// withTimeout is context.WithTimeoutCause with the cause errNoResponse. It is cheaper if ctx never ends.
func (c *core) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if ctx.Done() != nil {
		return context.WithTimeoutCause(ctx, d, errNoResponse)
	}
	return c.withSharedTimeout(ctx, d), func() {}
}

// withSharedTimeout returns a shared timeout that has the values of ctx. It does not end with ctx.
func (c *core) withSharedTimeout(ctx context.Context, d time.Duration) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &mergedContext{c.sharedTimeoutLocked(d), ctx}
}

// waitOnlyKey marks a context whose deadline is that of Options.Wait, and not the caller's.
type waitOnlyKey struct{}

// limitWait returns a context that ends with ctx or after o.Wait.
func (o *Options) limitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.Wait == 0 {
		return ctx, func() {}
	}
	if at, ok := ctx.Deadline(); ok && time.Until(at) <= o.Wait {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithValue(ctx, waitOnlyKey{}, true), o.Wait)
}

// mergedContext ends with one context and also has the values of another.
type mergedContext struct {
	context.Context
	values context.Context
}

func (m *mergedContext) Value(key any) any {
	if v := m.Context.Value(key); v != nil { // context.Cause finds the cause through Value
		return v
	}
	return m.values.Value(key)
}

// forever is the longest duration that the client computes with. Longer ones are cut to it, so that no sum overflows.
const forever = 100 * 365 * 24 * time.Hour

// ceilMillis rounds d, which is not negative, up to whole milliseconds. The result is at most forever.
func ceilMillis(d time.Duration) time.Duration {
	return (min(d, forever) + time.Millisecond - 1).Truncate(time.Millisecond)
}
