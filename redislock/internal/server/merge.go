package server

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// maxMerged limits the requests in one script, which then keeps the server busy for a fraction of a millisecond.
const maxMerged = 64

// merger combines requests that would have to wait anyway. Up to wire.MaxInFlight go alone. Further ones collect in
// batches, and each response makes room for the oldest batch. There is no timer.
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
			if batch := m.next(); batch != nil {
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
	if p.abandoned = true; !p.sent {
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

// next passes the caller's place in flight on to the oldest batch and returns that, or frees the place.
func (m *merger) next() []*pending {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.batches) > 0 {
		batch := slices.DeleteFunc(m.batches[0], func(p *pending) bool { p.sent = !p.abandoned; return p.abandoned })
		if m.batches = slices.Delete(m.batches, 0, 1); len(batch) > 0 {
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
			if requests[i] = p.Request; p.deadline.After(deadline) {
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

// sendOne sends a request by itself.
func (s *Server) sendOne(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	if r.Script == nil || r.Script.perRequest == 0 {
		return s.send(ctx, r, deadline)
	}
	response, err := s.send(ctx, combine(r), deadline)
	return s.split(response, err, 0, 1)
}

// combine returns the request that a mergeable script takes for these.
func combine(requests ...*Request) *Request {
	all, own, n := *requests[0], requests[0].Script.perRequest, len(requests)
	all.Names = n
	all.Args = append(make([]string, 0, 1+n*own+len(all.Args)), strconv.Itoa(n))
	if n > 1 {
		all.Keys = make([]string, 0, n*len(all.Keys))
	}
	for _, r := range requests {
		if all.Args = append(all.Args, r.Args[:own]...); n > 1 {
			all.Keys = append(all.Keys, r.Keys...)
		}
	}
	all.Args = append(all.Args, requests[0].Args[own:]...)
	return &all
}

// split returns the part of a response that belongs to the i-th of n combined requests.
func (s *Server) split(r Response, err error, i, n int) (Response, error) {
	if r.Receipt != nil {
		own := *r.Receipt
		own.index, r.Receipt = i, &own
	}
	switch r.Len() {
	case 0: // one value for all
	case n:
		r.Reply = r.At(i)
	default:
		return Response{Resent: r.Resent}, lost(errMismatch)
	}
	if refusal := r.Error(); refusal != nil {
		if err = s.translate(refusal); r.Resent {
			err = afterLoss(lost(errTimeout), err)
		}
	}
	return r, err
}
