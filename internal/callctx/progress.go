package callctx

import (
	"context"
	"time"
)

// This file tells a long listing from a backend that does not respond. A listing can pass over any number of entries
// without yielding one, so its driver calls ReportProgress after each response, and its caller limits the time between
// two of those with WithProgressTimeout.

type progressKey struct{}

// ReportProgress tells the observers of ctx, if it has any, that the backend has responded.
func ReportProgress(ctx context.Context) {
	if observe, ok := ctx.Value(progressKey{}).(func()); ok {
		observe()
	}
}

// ObserveProgress returns a copy of ctx for which ReportProgress also calls f. The calls may be concurrent, and must not block.
func ObserveProgress(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, progressKey{}, func() {
		f()
		ReportProgress(ctx)
	})
}

// WithProgressTimeout is [context.WithTimeout] for a listing: each ReportProgress starts the timeout again.
func WithProgressTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	expiry, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	ctx := ObserveProgress(timeoutContext{expiry, parent}, func() { timer.Reset(timeout) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// timeoutContext reports a cancellation with the cause DeadlineExceeded as a timeout. Drivers and the client count that
// as a failure of the backend, which a cancellation is not.
type timeoutContext struct {
	context.Context
	parent context.Context
}

func (c timeoutContext) Err() error {
	if context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

// Value skips the embedded context. Derived contexts would otherwise find it, and copy its error instead of calling Err.
func (c timeoutContext) Value(key any) any { return c.parent.Value(key) }
