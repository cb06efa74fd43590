// Package task has the helpers that the client and the drivers share: a driver's lifetime, goroutine groups, sleeping,
// notification and the classification of errors.
package task

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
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

// Seen is a set of strings that is cleared when it reaches ten thousand entries. The zero Seen is empty.
type Seen struct {
	mu  sync.Mutex
	all map[string]bool
}

// First adds text, and reports whether it is new.
func (s *Seen) First(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil || len(s.all) >= 10_000 {
		s.all = map[string]bool{}
	}
	first := !s.all[text]
	s.all[text] = true
	return first
}

// Notifier calls the Notify of a driver.Request until it is stopped. The zero Notifier is stopped.
type Notifier struct {
	mu     sync.Mutex // held during Notify
	Notify func(driver.Signal)
}

// Send calls Notify with s. It returns false if n is stopped.
func (n *Notifier) Send(s driver.Signal) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Notify != nil {
		n.Notify(s)
	}
	return n.Notify != nil
}

// Set replaces Notify, once no call of it is in progress. It returns false if n was stopped.
func (n *Notifier) Set(notify func(driver.Signal)) (was bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	was, n.Notify = n.Notify != nil, notify
	return was
}

// Stop is Set(nil): Notify is not called after it has returned.
func (n *Notifier) Stop() (was bool) { return n.Set(nil) }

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
	case <-time.After(max(limit, 1)): // timers that are due at once crash the race detector under synctest (Go 1.26)
	}
}
