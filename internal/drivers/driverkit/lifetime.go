package driverkit

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Lifetime belongs to a driver: a context that ends at Close, and the goroutines that Close waits for.
type Lifetime struct {
	context.Context
	ConfigErr error // what is wrong with the arguments of the driver's New: every call returns it

	end context.CancelCauseFunc
	mu  sync.Mutex
	wg  sync.WaitGroup

	callsMu  sync.Mutex
	lastCall uint64
	calls    map[uint64]context.CancelCauseFunc // in flight; a context.AfterFunc for each would allocate
}

// NewLifetime returns a Lifetime that has the values of parent.
func NewLifetime(parent context.Context) *Lifetime {
	ctx, end := context.WithCancelCause(parent)
	return &Lifetime{Context: ctx, end: end}
}

// Ready returns nil if a call with ctx may begin, and otherwise the reason why not.
func (l *Lifetime) Ready(ctx context.Context) error {
	switch {
	case l.ConfigErr != nil:
		return l.ConfigErr
	case l.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", driver.ErrNotDone, context.Cause(ctx))
	}
	return nil
}

// WithTimeout returns the context of a call. It ends with ctx, with l, or after the timeout limit.
func (l *Lifetime) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	call, end := context.WithCancelCause(ctx)
	id := l.addCall(end)
	if at, ok := call.Deadline(); ok && time.Until(at) <= limit {
		return call, func() {
			l.removeCall(id)
			end(nil)
		}
	}
	limited, stop := context.WithTimeoutCause(call, limit, NoResponse(limit))
	return limited, func() {
		l.removeCall(id)
		stop()
		end(nil)
	}
}

// addCall arranges that end is called when l ends, and returns the argument for removeCall.
func (l *Lifetime) addCall(end context.CancelCauseFunc) (id uint64) {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	if l.Err() != nil {
		end(ErrClosed)
		return 0
	}
	if l.calls == nil {
		l.calls = map[uint64]context.CancelCauseFunc{}
		context.AfterFunc(l, l.interruptCalls)
	}
	l.lastCall++
	l.calls[l.lastCall] = end
	return l.lastCall
}

func (l *Lifetime) removeCall(id uint64) {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	delete(l.calls, id)
}

// interruptCalls ends the calls in flight. It runs after l has ended, so no call is added later.
func (l *Lifetime) interruptCalls() {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	for _, end := range l.calls {
		end(ErrInterrupted)
	}
}

// LongestTTL returns the longest TTL of hs, or floor if that is longer: the timeout of a call that renews them.
func LongestTTL(hs []driver.Hold, floor time.Duration) time.Duration {
	for _, h := range hs {
		floor = max(floor, h.TTL)
	}
	return floor
}

// NoResponse is the cause for a request that has exceeded its own timeout.
type NoResponse time.Duration

func (d NoResponse) Error() string { return "no response within " + time.Duration(d).String() }
func (NoResponse) Unwrap() error   { return context.DeadlineExceeded }

// Go runs f in a goroutine. After End it does nothing, and returns false.
func (l *Lifetime) Go(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() == nil {
		l.wg.Go(f)
	}
	return l.Err() == nil
}

// Relay returns the channel of a driver.Watcher. It forwards each message on changes until ctx or l ends. Then it calls
// stop and closes the channel.
func (l *Lifetime) Relay(ctx context.Context, changes <-chan struct{}, stop func()) (<-chan struct{}, error) {
	ticks := make(chan struct{}, 1)
	if !l.Go(func() {
		defer close(ticks)
		defer stop()
		for ctx.Err() == nil && l.Err() == nil {
			select {
			case <-changes:
				task.Wake(ticks)
			case <-ctx.Done():
			case <-l.Done():
			}
		}
	}) {
		stop()
		return nil, ErrClosed
	}
	return ticks, nil
}

// End cancels the context. It returns false if End was called before.
func (l *Lifetime) End() (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.end(ErrInterrupted)
	return l.Err() == nil
}

// Wait blocks until the goroutines have ended. It follows End.
func (l *Lifetime) Wait() { l.wg.Wait() }
