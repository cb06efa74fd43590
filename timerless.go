package pawl

import (
	"context"
	"time"
)

// requestContext is the context of one request of a waiter.
type requestContext struct {
	ctx    context.Context
	cancel context.CancelFunc
	unlink func() bool // separates ctx from the caller's context; may be nil
}

// newRequestContext returns a context that ends with ctx, which comes from withoutCause, or after the timeout d.
//
// It is a shortcut for withTimeout, which starts a timer for each request if ctx can be cancelled. Here the context is
// a child of a shared timeout instead, and the end of ctx cancels it. That cannot report a deadline of ctx, so it is
// only for a request that would time out first.
func (c *core) newRequestContext(ctx context.Context, d time.Duration) requestContext {
	caller, cancellable := ctx.(*causelessContext)
	if c.timerPerRequest || !cancellable || endsWithin(ctx, d) {
		limited, cancel := c.withTimeout(ctx, d)
		return requestContext{ctx: limited, cancel: cancel}
	}
	limited, cancel := context.WithCancel(c.withSharedTimeout(ctx, d))
	return requestContext{ctx: limited, cancel: cancel, unlink: caller.AfterFunc(cancel)}
}

// endsWithin reports whether ctx has ended, or has a deadline that is at most d ahead.
func endsWithin(ctx context.Context, d time.Duration) bool {
	at, hasDeadline := ctx.Deadline()
	return ctx.Err() != nil || hasDeadline && time.Until(at) <= d
}

// end frees the resources of r after the request.
func (r requestContext) end() {
	if r.unlink != nil {
		r.unlink()
	}
	r.cancel()
}
