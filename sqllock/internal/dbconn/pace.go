package dbconn

// This file limits the attempts to connect while they fail. Every retry of every call would otherwise make one, and a
// proxy without a backend, or a server at its limit, refuses them as fast as they come.

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// reconnectInterval is the time between two attempts to connect, from a failure until the next success.
const reconnectInterval = 100 * time.Millisecond

// pacedPoll is how often a call that waits for the next attempt looks for an idle connection. A server at its limit still
// serves those that exist.
const pacedPoll = 5 * time.Millisecond

// pacer lets the calls that wait for a new connection share one attempt, while attempts fail.
type pacer struct {
	mu       sync.Mutex
	err      error // of the last attempt; nil: attempts are not paced
	failedAt time.Time
	next     time.Time // when the next attempt may begin
}

// await blocks until the caller may connect, or need not any longer. It returns an error instead if another attempt has
// failed meanwhile, so no call gets an error that is older than itself.
func (p *pacer) await(ctx context.Context, mustOpen func() bool) (connect bool, err error) {
	arrived := time.Now()
	for mustOpen() {
		wait, err := p.poll(arrived)
		if wait == 0 {
			return err == nil, err
		}
		if !task.Sleep(ctx, min(wait, pacedPoll)) {
			return false, fmt.Errorf("%w: %v", noResponse(ctx), err)
		}
	}
	return false, nil
}

// poll returns the result of await, or how long to wait and the last failure.
func (p *pacer) poll(arrived time.Time) (wait time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	switch {
	case p.err == nil, p.failedAt.After(arrived):
		return 0, p.err
	case now.Before(p.next):
		return p.next.Sub(now), p.err
	}
	p.next = now.Add(reconnectInterval)
	return 0, nil
}

// isPaced reports whether it is too early for another attempt.
func (p *pacer) isPaced() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err != nil && time.Now().Before(p.next)
}

// record notes the result of an attempt.
func (p *pacer) record(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
	p.failedAt = time.Now()
	p.next = p.failedAt.Add(reconnectInterval)
}
