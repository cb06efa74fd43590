package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// maxMerged limits the requests in one script, which then keeps the server busy for a fraction of a millisecond.
const maxMerged = 64

// merger is the shortcut Merging. It combines requests that would have to wait anyway. Up to wire.MaxInFlight go alone.
// Further ones collect in batches, and each response makes room for the oldest batch. There is no timer.
type merger struct {
	mu       sync.Mutex
	inFlight int
	batches  [][]*pending
}

// pending is a request in a batch.
type pending struct {
	*Request
	deadline  time.Time
	done      chan struct{} // closed when response and err are set
	response  Response
	err       error
	sent      bool // guarded by merger.mu
	abandoned bool // guarded by merger.mu
}

// merge sends a request of a mergeable script, alone or in a batch.
func (s *Server) merge(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	m := &s.merger
	m.mu.Lock()
	if m.inFlight < wire.MaxInFlight || !s.knownSingle() {
		m.inFlight++
		m.mu.Unlock()
		defer func() {
			batch := m.next()
			if batch != nil {
				s.run(func() { s.sendBatches(batch) })
			}
		}()
		return s.sendOne(ctx, r, deadline)
	}
	p := &pending{Request: r, deadline: deadline, done: make(chan struct{})}
	if i := slices.IndexFunc(m.batches, p.fits); i >= 0 {
		m.batches[i] = append(m.batches[i], p)
	} else {
		m.batches = append(m.batches, append(make([]*pending, 0, 16), p))
	}
	m.mu.Unlock()

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	var cause error
	select {
	case <-p.done:
		return p.response, p.err
	case <-ctx.Done():
		cause = context.Cause(ctx)
	case <-s.Life.Done():
		cause = task.ErrInterrupted
	case <-timer.C:
		cause = errTimeout
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p.abandoned = true
	if !p.sent {
		return Response{}, notSent(cause)
	}
	return Response{}, lost(cause)
}

// fits reports whether p can join a batch.
func (p *pending) fits(batch []*pending) bool {
	first, own := batch[0], p.Script.perRequest
	return first.Script == p.Script && len(batch) < maxMerged && len(first.Keys) == len(p.Keys) &&
		slices.Equal(first.Args[own:], p.Args[own:])
}

// next is called when a request or a batch has finished. It returns the oldest batch, which the caller must send and
// which counts as in flight instead, or nil if none waits.
func (m *merger) next() []*pending {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.batches) > 0 {
		batch := slices.DeleteFunc(m.batches[0], func(p *pending) bool { return p.abandoned })
		for _, p := range batch {
			p.sent = true
		}
		m.batches = slices.Delete(m.batches, 0, 1)
		if len(batch) > 0 {
			return batch
		}
	}
	m.inFlight--
	return nil
}

// sendBatches sends batch, and then others for as long as any wait.
func (s *Server) sendBatches(batch []*pending) {
	for ; batch != nil; batch = s.merger.next() {
		requests, deadline := make([]*Request, len(batch)), time.Time{}
		for i, p := range batch {
			requests[i] = p.Request
			if p.deadline.After(deadline) {
				deadline = p.deadline
			}
		}
		response, err := s.send(s.Life, combine(requests...), deadline)
		for i, p := range batch {
			p.response, p.err = s.split(response, err, i, len(batch))
			close(p.done)
		}
	}
}
