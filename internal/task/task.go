// Package task starts and reuses goroutines, waits for them, and computes the delays between retries.
package task

import (
	"context"
	"iter"
	"math/rand/v2"
	"sync"
	"time"
)

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Jitter returns a time between half of d and one and a half times d.
func Jitter(d time.Duration) time.Duration { return max(d/2+rand.N(max(d, 1)), 1) }

// Backoff returns the delay before a retry: first, doubled for each earlier retry, and at most limit. It does not
// overflow. Most callers pass the result to [Jitter].
func Backoff(first, limit time.Duration, retries int) time.Duration {
	retries = max(retries, 0)
	if first > limit>>retries {
		return limit
	}
	return first << retries
}

// Attempts yields 0 at once, and then 1, 2 and so on, each after a [Backoff] with [Jitter]. It ends only if ctx has ended
// by the end of a backoff, so there is always a first attempt.
func Attempts(ctx context.Context, first, limit time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		for retries := 0; yield(retries); retries++ {
			if !Sleep(ctx, Jitter(Backoff(first, limit, retries))) {
				return
			}
		}
	}
}

// Wake sends on a channel with a buffer of one, unless that is full. It does not block.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Each calls f for each of xs, at most n at a time, and waits for all calls.
func Each[X any](xs []X, n int, f func(int, X)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, n)
	for i, x := range xs {
		slots <- struct{}{}
		wg.Go(func() {
			f(i, x)
			<-slots
		})
	}
	wg.Wait()
}

// Group counts work that is in progress. Unlike a sync.WaitGroup it may grow while somebody waits, and a wait can
// time out.
type Group struct {
	mu   sync.Mutex
	n    int
	idle []chan struct{} // closed when n is 0
}

// Go runs f in a goroutine that counts.
func (g *Group) Go(f func()) {
	g.Add(1)
	go func() {
		defer g.Add(-1)
		f()
	}()
}

// Add changes the count by n.
func (g *Group) Add(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.n += n
	if g.n == 0 {
		for _, c := range g.idle {
			close(c)
		}
		g.idle = nil
	}
}

// Count returns the current count.
func (g *Group) Count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.n
}

// Idle returns a channel that is closed when the count is 0.
func (g *Group) Idle() <-chan struct{} {
	c := make(chan struct{})
	g.mu.Lock()
	g.idle = append(g.idle, c)
	g.mu.Unlock()
	g.Add(0)
	return c
}

// Wait blocks until the count is 0, for limit at most.
func (g *Group) Wait(limit time.Duration) {
	select {
	case <-g.Idle():
	case <-time.After(limit):
	}
}
