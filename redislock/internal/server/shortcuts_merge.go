package server

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file lets requests for different names share one script, which about halves their processor time. A batch
// collects the requests that would have to wait (Merging), or that are ready at the same moment (Gathering). It is sent
// like any other request, and its response is split among them.
//
// Requests that wait for replicas share their WAIT too. Its result applies to each of them: see replicas.go.

// maxMerged limits the requests in one script, which then keeps the server busy for a fraction of a millisecond.
const maxMerged = 64

// merger is the shortcut Merging. It combines requests that would have to wait anyway. Up to wire.MaxInFlight scripts
// are in flight. Further requests collect in batches, and each response makes room for one batch. There is no timer.
type merger struct {
	mu       sync.Mutex
	inFlight int
	withWait int // how many of those in flight have a WAIT
	waiting  []*batch

	maxWithWait int // see Server.waitLimits
	gatherer
}

// hasRoomLocked reports whether a script of requests like r may be sent now.
func (m *merger) hasRoomLocked(r *Request) bool {
	return m.inFlight < wire.MaxInFlight && m.hasRoomForWaitLocked(r)
}

func (m *merger) hasRoomForWaitLocked(r *Request) bool {
	return !r.hasWait() || m.withWait < m.maxWithWait
}

// countLocked adds n to the scripts in flight that have requests like r.
func (m *merger) countLocked(r *Request, n int) {
	m.inFlight += n
	if r.hasWait() {
		m.withWait += n
	}
}

// batch is the requests that share a script.
type batch struct {
	server  *Server
	members []*pending    // guarded by merger.mu until sealed is set
	sealed  bool          // it may have been sent; guarded by merger.mu
	done    chan struct{} // closed when all members have their response and err
}

// pending is a request in a batch.
type pending struct {
	Request
	ctx       context.Context // its caller's
	deadline  time.Time
	batch     *batch
	response  Response
	err       error
	abandoned bool // guarded by merger.mu
}

// merge sends a request of a mergeable script, alone or in a batch.
func (s *Server) merge(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	m := &s.merger
	m.callers.Add(1)
	defer m.callers.Add(-1)

	p, gathers := s.enqueue(ctx, r, deadline)
	if p == nil {
		return s.sendAlone(ctx, r, deadline)
	}
	if gathers {
		joined := m.gather(p.batch)
		if !joined {
			return s.sendAlone(ctx, r, deadline)
		}
		s.run(p.batch.run)
	}
	response, err := s.awaitBatch(ctx, p)
	if err == errSendAlone {
		return s.sendOne(ctx, r, deadline)
	}
	return response, err
}

// enqueue adds r to a batch. If the caller must gather that batch, it counts as in flight already. If p is nil, r counts
// as in flight, and the caller must send it alone.
func (s *Server) enqueue(ctx context.Context, r *Request, deadline time.Time) (p *pending, gathers bool) {
	m := &s.merger
	m.mu.Lock()
	defer m.mu.Unlock()
	if b := findBatch(m.gathering, r); b != nil {
		return b.add(ctx, r, deadline), false
	}

	hasRoom := m.hasRoomLocked(r)
	gathers = hasRoom && s.Uses(Gathering) && m.worthYieldingLocked() && s.knownSingle()
	// A request that has to wait joins a batch even if the findings are too old. The batch then waits for a probe.
	waits := !hasRoom && s.topology.mode() == single
	if !gathers && !waits {
		m.countLocked(r, 1)
		return nil, false
	}

	if b := findBatch(m.waiting, r); b != nil {
		return b.add(ctx, r, deadline), false
	}
	b := &batch{server: s, members: make([]*pending, 0, 16), done: make(chan struct{})}
	if gathers {
		m.countLocked(r, 1)
		m.gathering = append(m.gathering, b)
	} else {
		m.waiting = append(m.waiting, b)
	}
	return b.add(ctx, r, deadline), gathers
}

// findBatch returns the first batch that r can join, or nil.
func findBatch(batches []*batch, r *Request) *batch {
	own := r.Script.perRequest
	for _, b := range batches {
		first := b.first()
		// The script divides its keys evenly among the requests, and gets their common arguments only once.
		sameShape := first.Script == r.Script && len(first.Keys) == len(r.Keys)
		if sameShape && similarWaits(first.wait, r.wait) && len(b.members) < maxMerged && slices.Equal(first.Args[own:], r.Args[own:]) {
			return b
		}
	}
	return nil
}

func (b *batch) add(ctx context.Context, r *Request, deadline time.Time) *pending {
	p := &pending{Request: *r, ctx: ctx, deadline: deadline, batch: b}
	b.members = append(b.members, p)
	return p
}

// sealLocked drops the requests that were abandoned. The others count as sent from now on.
func (b *batch) sealLocked() {
	b.members = slices.DeleteFunc(b.members, func(p *pending) bool { return p.abandoned })
	b.sealed = true
}

// awaitBatch waits for the response to p.
func (s *Server) awaitBatch(ctx context.Context, p *pending) (Response, error) {
	timer := time.NewTimer(time.Until(p.deadline) + p.wait)
	defer timer.Stop()
	var cause error
	select {
	case <-p.batch.done:
		return p.response, p.err
	case <-ctx.Done():
		cause = context.Cause(ctx)
	case <-s.Life.Done():
		cause = driverkit.ErrInterrupted
	case <-timer.C:
		cause = errTimeout
	}
	s.merger.mu.Lock()
	defer s.merger.mu.Unlock()
	p.abandoned = true
	if !p.batch.sealed {
		return Response{}, notSent(cause)
	}
	return Response{}, lost(cause)
}

// errSendAlone tells the members of a batch to send their requests one by one. Server.merge never returns it.
var errSendAlone = errors.New("redis: the merged requests were refused")

// RefusedTogether reports whether a script has not run for a reason that may concern only the other names in it: they
// are on other shards, the user may not use their keys, or a hook has rewritten those.
func RefusedTogether(err error) bool {
	refusal, _ := errors.AsType[wire.Refusal](err)
	return errors.Is(err, errHasShards) || code(string(refusal)) == "NOPERM" || code(string(refusal)) == wrongKey
}

// sendAlone sends a request that counts as in flight, and then makes room for a batch.
func (s *Server) sendAlone(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	defer func() {
		b := s.merger.next(r)
		if b != nil {
			s.run(b.run)
		}
	}()
	return s.sendOne(ctx, r, deadline)
}

// next is called when a request or a batch has finished. It returns the batch that the caller must send and that counts
// as in flight instead, or nil if none can.
func (m *merger) next(finished *Request) *batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.countLocked(finished, -1)
	for i := m.chooseLocked(); i >= 0; i = m.chooseLocked() {
		b := m.waiting[i]
		m.waiting = slices.Delete(m.waiting, i, i+1)
		b.sealLocked()
		if len(b.members) > 0 {
			m.countLocked(b.first(), 1)
			return b
		}
	}
	return nil
}

// chooseLocked returns the index of the oldest batch of the highest priority that maxWithWait allows, or -1.
func (m *merger) chooseLocked() int {
	best := -1
	for i, b := range m.waiting {
		moreUrgent := best < 0 || b.first().Priority > m.waiting[best].first().Priority
		if moreUrgent && m.hasRoomForWaitLocked(b.first()) {
			best = i
		}
	}
	return best
}

func (b *batch) first() *Request { return &b.members[0].Request }

// run sends b, which is sealed, and then other batches for as long as any wait.
func (b *batch) run() {
	s := b.server
	for b != nil {
		all, deadline := combine(b.members)
		response, err := s.send(withValues{s.Life, b.members[0].ctx}, &all, deadline)
		// One name must not fail the others. But a lost attempt may have been applied, so its outcome stays unknown.
		maySucceedAlone := len(b.members) > 1 && err != nil && RefusedTogether(err)
		if maySucceedAlone && !response.Resent {
			err = errSendAlone
		}
		for i, p := range b.members {
			p.response, p.err = s.split(response, err, i, len(b.members))
		}
		next := s.merger.next(&all) // first, so that the members find room for their next requests
		close(b.done)
		b = next
	}
}

// After maxMisses yields in a row that no request has joined, only one request in yieldEvery yields. On a busy processor
// a yield can take milliseconds.
const maxMisses, yieldEvery = 4, 64

// gatherer is the shortcut Gathering. While the Server has other callers, a request that could be sent at once first
// yields the processor. The requests of the goroutines that run meanwhile join its batch. None waits for a response or
// for a timer.
//
// It is part of merger, whose mutex guards all fields but callers.
type gatherer struct {
	callers   atomic.Int32 // in Server.merge, with those that have their response and have not run since
	gathering []*batch     // each counts as in flight, and its first request is yielding
	misses    int          // yields in a row that no request has joined
	skipped   int          // requests that have not yielded since the last one that did
}

// worthYieldingLocked reports whether a request that could be sent now should wait for others that are ready.
func (g *gatherer) worthYieldingLocked() bool {
	if g.callers.Load() < 2 {
		return false
	}
	if g.misses >= maxMisses && g.skipped < yieldEvery-1 {
		g.skipped++
		return false
	}
	g.skipped = 0
	return true
}

// gather yields, and then closes b to further requests. It reports whether any has joined b and still waits.
func (m *merger) gather(b *batch) (joined bool) {
	runtime.Gosched()
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(m.gathering, b)
	m.gathering = slices.Delete(m.gathering, i, i+1)
	b.sealLocked()
	if len(b.members) == 1 {
		m.misses++
		return false
	}
	m.misses = 0
	return true
}

// A mergeable script takes a list of requests and replies with a list of results, also if there is only one. The
// functions below encode and decode those lists.

// sendOne sends a request by itself.
func (s *Server) sendOne(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	if !r.Script.mergeable() {
		return s.send(ctx, r, deadline)
	}
	response, err := s.send(ctx, r, deadline)
	return s.split(response, err, 0, 1)
}

// combine returns the request that a mergeable script takes for these, and their latest deadline. Server.command adds
// their number to its arguments. It has the longest of their WAITs: see similarWaits.
func combine(members []*pending) (all Request, deadline time.Time) {
	first := members[0]
	own, n := first.Script.perRequest, len(members)
	all = first.Request
	all.Names = n
	all.Keys = make([]string, 0, n*len(first.Keys))
	all.Args = make([]string, 0, n*own+len(first.Args))
	for _, p := range members {
		all.Keys = append(all.Keys, p.Keys...)
		all.Args = append(all.Args, p.Args[:own]...)
		all.wait = max(all.wait, p.wait)
		if p.deadline.After(deadline) {
			deadline = p.deadline
		}
	}
	all.Args = append(all.Args, first.Args[own:]...)
	return all, deadline
}

// split returns the part of a response that belongs to the i-th of n combined requests.
func (s *Server) split(r Response, err error, i, n int) (Response, error) {
	if r.Receipt != nil {
		own := *r.Receipt
		own.index = i
		r.Receipt = &own
	}
	switch r.Len() {
	case 0: // one value for all
	case n:
		r.Reply = r.At(i)
	default:
		return Response{Resent: r.Resent}, lost(errMismatch)
	}
	if refusal := r.Error(); refusal != nil {
		err = s.translate(refusal)
		if r.Resent {
			err = afterLoss(lost(errTimeout), err)
		}
	}
	return r, err
}
