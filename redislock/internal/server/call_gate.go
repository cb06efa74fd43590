package server

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// This file limits the calls in flight on a connection or a pool. They wait here instead of in the client library, so
// that a renewal can pass the acquisitions that came before it.

// gate limits the requests in flight. Further ones wait, by priority and then by arrival.
type gate struct {
	limit int

	mu       sync.Mutex
	inFlight int
	waiting  [Renewal + 1]list.List // of channels, each closed when its request is admitted
}

// enter waits until the request is admitted. leave must follow if it returns nil.
func (g *gate) enter(ctx, life context.Context, p Priority, deadline time.Time) error {
	g.mu.Lock()
	if g.inFlight < g.limit {
		g.inFlight++
		g.mu.Unlock()
		return nil
	}
	admitted := make(chan struct{})
	position := g.waiting[p].PushBack(admitted)
	g.mu.Unlock()

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	var err error
	select {
	case <-admitted:
		return nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-life.Done():
		err = context.Cause(life)
	case <-timer.C:
		err = errTimeout
	}

	// The request may have been admitted meanwhile, and its caller will not call leave.
	g.mu.Lock()
	defer g.mu.Unlock()
	if isClosed(admitted) {
		g.leaveLocked()
	} else {
		g.waiting[p].Remove(position)
	}
	return err
}

// leave admits the next request.
func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leaveLocked()
}

func (g *gate) leaveLocked() {
	for p := len(g.waiting) - 1; p >= 0; p-- {
		if first := g.waiting[p].Front(); first != nil {
			close(g.waiting[p].Remove(first).(chan struct{}))
			return
		}
	}
	g.inFlight--
}
