package clienttest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

// This file checks the order in which the waiters of a fair lock or an election are served.

// shortestGrace is the shortest time for which a backend reserves a free lock for the first of such waiters. A waiter
// that takes longer to acquire it loses its position.
const shortestGrace = 500 * time.Millisecond

// service records the order in which waiters acquire a lock, and the longest time between two holders.
type service struct {
	mu      sync.Mutex
	order   []int
	last    time.Time // when the latest holder began, or the first one began to release
	longest time.Duration
}

// begin is called just before the first holder releases the lock.
func (s *service) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = time.Now()
}

// serve is called by the k-th waiter while it holds the lock.
func (s *service) serve(k int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order = append(s.order, k)
	s.longest = max(s.longest, time.Since(s.last))
	s.last = time.Now()
}

// mustServeInOrder fails the case unless round serves its waiters in the order of their numbers. It repeats a round only
// in real time, and only if a handover was so slow that a waiter may have lost its position.
func (c *run) mustServeInOrder(round func(*service)) {
	c.tb.Helper()
	const maxRounds = 3
	for n := 1; ; n++ {
		var s service
		round(&s)
		if slices.IsSorted(s.order) {
			return
		}
		if c.fakeTime() || s.longest < shortestGrace || n == maxRounds {
			c.failf("the waiters came in order and were served as %v; the slowest handover took %v", s.order, s.longest)
		}
	}
}

// checkOrderOfArrival queues six waiters of three clients one after another, and checks that they are served so.
func (c *run) checkOrderOfArrival() {
	nodes := c.newNodes(3, pawl.Options{})
	c.mustServeInOrder(func(s *service) {
		holder := c.acquire(c.lock(nodes[0], c.name), 0)
		var served []<-chan struct{}
		for k := range 6 {
			n := nodes[k%3]
			served = append(served, c.enqueue(n, func() {
				err := c.lock(n, c.name).Do(c.ctx, func(context.Context) error {
					s.serve(k)
					return nil
				})
				if err != nil {
					c.errorf("Do: %v", err)
				}
			}))
		}
		s.begin()
		c.release(holder)
		for _, done := range served {
			<-done
		}
	})
}

// checkKeepsPosition queues two clients, drops the response with which the first acquires, and checks that it is still
// served first.
func (c *run) checkKeepsPosition(lock func(n *node) (*pawl.Lease, error)) {
	c.tb.Helper()
	nodes := c.newNodes(3, pawl.Options{})
	c.mustServeInOrder(func(s *service) {
		held := <-c.lockAsync(func() (*pawl.Lease, error) { return lock(nodes[0]) })
		var served []<-chan struct{}
		for k := 1; k <= 2; k++ {
			served = append(served, c.enqueue(nodes[k], func() {
				l := <-c.lockAsync(func() (*pawl.Lease, error) { return lock(nodes[k]) })
				s.serve(k)
				l.Unlock()
			}))
		}
		nodes[1].fail(1, lostResponse)
		s.begin()
		c.release(held)
		for _, done := range served {
			c.mustEnd("the wait after a release", done, 0)
		}
	})
}
