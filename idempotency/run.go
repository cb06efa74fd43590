package idempotency

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl"
)

// onceRun is a call of pawl.Once in a goroutine of its own, whose function only waits for a result. The handler stays in
// the request's goroutine. So its panic can be recorded without being recovered, which would lose the stack.
type onceRun struct {
	started  chan context.Context // gets the context of the function, and is closed when Once has returned
	finished chan struct{}        // is closed when result and resultErr are set

	result    record
	resultErr error

	stored record // as Once has returned it
	err    error
}

// startRun calls Once. The caller must call await, and then end.
func startRun(ctx context.Context, locks *pawl.Client, name string, window time.Duration) *onceRun {
	r := &onceRun{started: make(chan context.Context), finished: make(chan struct{})}
	go func() {
		defer close(r.started)
		r.stored, r.err = pawl.Once(ctx, locks, name, window, func(ctx context.Context) (record, error) {
			r.started <- ctx
			<-r.finished
			return r.result, r.resultErr
		})
	}()
	return r
}

// await reports whether the handler is to be run, and returns the context that ends with the key's lease.
func (r *onceRun) await() (ctx context.Context, mayRun bool) {
	ctx, mayRun = <-r.started
	return ctx, mayRun
}

// end lets the function of Once return, if it was called, and returns the results of Once.
func (r *onceRun) end(result record, err error) (record, error) {
	r.result, r.resultErr = result, err
	close(r.finished)
	<-r.started
	return r.stored, r.err
}
