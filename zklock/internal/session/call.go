package session

import (
	"context"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// future is the outcome of a call of the client library, which takes no context.
type future[T any] struct {
	done  chan struct{} // closed when value and err are set
	value T
	err   error
}

func newFuture[T any]() *future[T] { return &future[T]{done: make(chan struct{})} }

func (f *future[T]) resolve(value T, err error) {
	f.value, f.err = value, err
	close(f.done)
}

// wait returns the outcome, or an error if ctx ends first.
func (f *future[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-f.done:
		return f.value, f.err
	case <-ctx.Done():
		var zero T
		return zero, context.Cause(ctx)
	}
}

// start runs a call of the library on a goroutine of its own. The library returns at the latest when the connection is
// re-established, dropped or closed.
func start[T any](request func() (T, error)) *future[T] {
	f := newFuture[T]()
	go func() { f.resolve(request()) }()
	return f
}

// pipeline starts requests without waiting for responses. The library has only blocking calls, so each needs a
// goroutine, and the scheduler usually runs the next one when the previous one blocks. The order is therefore likely
// but not certain: the caller must detect a request that overtook another, and repeat it.
func pipeline(requests ...func()) {
	go func() {
		if len(requests) > 1 {
			pipeline(requests[1:]...)
		}
		requests[0]()
	}()
}

// call sends one request and waits for its response until ctx ends.
func call[T any](ctx context.Context, request func() (T, error)) (T, error) {
	if ctx.Err() != nil {
		var zero T
		return zero, context.Cause(ctx)
	}
	return start(request).wait(ctx)
}

// callIdempotent is call for a request that changes nothing. It retries after a lost connection until ctx ends.
func callIdempotent[T any](ctx context.Context, request func() (T, error)) (v T, err error) {
	for range task.Attempts(ctx, 10*time.Millisecond, 500*time.Millisecond) {
		v, err = call(ctx, request)
		if !ResponseLost(err) && !driverkit.IsAny(err, zk.ErrNoServer, zk.ErrSessionMoved) {
			return v, err
		}
	}
	return v, fmt.Errorf("%w: %w", context.Cause(ctx), err)
}
