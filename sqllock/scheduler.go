package sqllock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

const (
	// maxInFlight limits the connections that run requests: 16, and one that stays free if those wait for locked
	// rows.
	maxInFlight = 17

	maxBatch = 256
)

// scheduler runs requests. Requests for one name run one batch at a time, in order. Requests for different names each
// get a goroutine and a connection of their own. Only when those are used up do waiting requests merge into batches
// that share their statements.
//
// An INSERT may wait for a row that somebody else has locked. So on a server renewals and releases, which never insert,
// share no batch with other requests, and those leave them one connection. Renewals go before all other requests, also
// before earlier ones for their name.
type scheduler struct {
	d *Driver

	mu       sync.Mutex
	pending  []*request          // renewals first
	inFlight map[string]*attempt // by name
	workers  int
	starting int // workers that are about to take a batch
	mayBlock int // batches in flight that may wait for a locked row
}

// attempt is a batch in flight.
type attempt struct {
	began  time.Time
	cancel context.CancelFunc // nil until it runs
}

// canBlock reports whether a request may wait for a locked row. SQLite has no row locks.
func (s *scheduler) canBlock(r *request) bool { return !r.ofHolder && !s.d.product.embedded }

// blockingLimit returns how many of limit workers may run requests that can block.
func blockingLimit(limit int) int { return max(limit-1, 1) }

// submit queues requests. They do not run once the driver is closed.
func (s *scheduler) submit(ctx context.Context, requests ...*request) {
	for _, r := range requests {
		r.ctx = ctx
	}
	limit := s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(requests) > 0 && requests[0].isRenewal {
		s.prependLocked(requests)
	} else {
		s.pending = append(s.pending, requests...)
	}
	// An inspection joins the batch of a worker that is starting: a poll of many names must not open many connections.
	needsWorker := func(r *request) bool { return s.inFlight[r.name] == nil && !(r.readOnly && s.starting > 0) }
	if slices.ContainsFunc(requests, needsWorker) {
		if s.canBlock(requests[0]) {
			limit = blockingLimit(limit)
		}
		s.startLocked(limit)
	}
}

// prependLocked queues requests behind the pending renewals, and before all others.
func (s *scheduler) prependLocked(requests []*request) {
	var renewals, others []*request
	for _, r := range requests {
		if r.isRenewal {
			renewals = append(renewals, r)
		} else {
			others = append(others, r)
		}
	}
	i := 0
	for i < len(s.pending) && s.pending[i].isRenewal {
		i++
	}
	s.pending = slices.Insert(s.pending, i, append(renewals, others...)...)
}

// limit returns how many workers the pool has room for.
func (s *scheduler) limit() int {
	if s.d.product.embedded {
		return 1 // There is one write lock. Requests that wait for it share a transaction.
	}
	size, _, _ := s.d.poolStats()
	if size == 0 {
		return maxInFlight
	}
	if s.d.listener.isLive() {
		size--
	}
	return min(max(size, 1), maxInFlight)
}

func (s *scheduler) startLocked(limit int) {
	if s.workers < limit && s.d.life.Go(s.work) {
		s.workers++
		s.starting++
	}
}

// resume starts a worker for a request whose backoff has ended.
func (s *scheduler) resume() {
	limit := s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.runnableLocked(1, limit) > 0 {
		s.startLocked(limit)
	}
}

// canRunLocked reports whether a pending request could run now.
func (s *scheduler) canRunLocked(r *request, now time.Time, limit int) bool {
	return (s.mayBlock < blockingLimit(limit) || !s.canBlock(r)) && s.inFlight[r.name] == nil && !r.notBefore.After(now)
}

// runnableLocked counts the requests that could run now, up to most.
func (s *scheduler) runnableLocked(most, limit int) (n int) {
	now := time.Now()
	for _, r := range s.pending {
		if s.canRunLocked(r, now, limit) {
			if n++; n == most {
				break
			}
		}
	}
	return n
}

// onlyBlockedRemain reports whether some of the requests have finished, and each of the others has had a conflict or
// waits for an earlier request for its name.
func (s *scheduler) onlyBlockedRemain(requests []*request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	behind := make(map[*request]bool)
	for _, r := range s.pending {
		behind[r] = s.inFlight[r.name] != nil
	}
	finished := false
	for _, r := range requests {
		select {
		case <-r.done:
			finished = true
		default:
			if !behind[r] && !fault.Of(r.lastErr).Conflict {
				return false
			}
		}
	}
	return finished
}

// abandon gives up a request whose caller has stopped waiting. Unless it has finished, res is what to report.
func (s *scheduler) abandon(r *request, cause error) (finished bool, res result) {
	poolErr := s.d.poolExhausted()
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-r.done:
		return true, result{}
	default:
	}
	r.abandoned = true
	res = result{outcome: unknown, err: cause}
	if r.lastErr != nil {
		res.err = fmt.Errorf("%w: %v", cause, fault.Explain(r.lastErr, s.d.kind))
	}
	mayWrite := !s.d.product.embedded || r.writing
	if i := slices.Index(s.pending, r); i >= 0 {
		s.pending, mayWrite = slices.Delete(s.pending, i, i+1), false
		if poolErr != nil && s.starting > 0 { // Otherwise the driver's own statements fill the pool.
			res.err = fmt.Errorf("%w: %w", poolErr, res.err)
		}
	}
	switch {
	case mayWrite || r.wasUnknown:
	case r.refusal != nil && s.d.life.Err() == nil:
		res = result{outcome: applied, err: r.refusal}
	default:
		res.outcome = notApplied
	}
	return false, res
}

// interrupt ends the batches that have kept the names of some requests busy for at least the given time. For their
// requests that is the same as a timeout.
func (s *scheduler) interrupt(requests []*request, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range requests {
		if a := s.inFlight[r.name]; a != nil && a.cancel != nil && time.Since(a.began) >= age {
			a.cancel()
		}
	}
}

// beginWrite is called once SQLite's write lock is held, and returns the requests that were not abandoned before.
func (s *scheduler) beginWrite(requests []*request) (wanted []*request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range requests {
		if !r.abandoned {
			r.writing = true
			wanted = append(wanted, r)
		}
	}
	return wanted
}

func (s *scheduler) setRefusal(r *request, refusal error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.refusal = refusal
}

// work runs batches for as long as there are any. It connects before it takes one, so that requests can be abandoned
// with a certain outcome while it waits for the pool.
func (s *scheduler) work() {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(s.d.life, statementTimeout)
		c, err := s.d.connect(ctx)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			s.d.discardIdleSoon()
		}
		if err != nil && s.leaveToOthers() {
			return
		}
		batch := s.take()
		if err != nil {
			res := readResult(err)
			res.transient = res.transient || errors.Is(err, context.DeadlineExceeded) // The callers' deadlines decide.
			setResults(batch, res)
		} else {
			s.run(c, batch)
		}
		more = s.finish(batch)
	}
}

// leaveToOthers ends a worker that got no connection, if another one has a connection and will run the pending
// requests. So a server at its connection limit makes requests merge instead of fail.
func (s *scheduler) leaveToOthers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workers == s.starting {
		return false
	}
	s.workers--
	s.starting--
	return true
}

// take removes a batch from pending. It leaves one request for each other worker that is starting.
func (s *scheduler) take() (batch []*request) {
	limit := s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starting--
	if s.d.life.Err() != nil {
		return nil
	}
	share := max(s.runnableLocked(maxBatch+s.starting, limit)-s.starting, 1)
	now, names := time.Now(), make(map[string]bool)
	s.pending = slices.DeleteFunc(s.pending, func(r *request) bool {
		if len(batch) == maxBatch || len(batch) >= share && !names[r.name] || !s.canRunLocked(r, now, limit) ||
			len(batch) > 0 && s.canBlock(r) != s.canBlock(batch[0]) {
			return false
		}
		batch, names[r.name], r.result = append(batch, r), true, result{}
		return true
	})
	a := &attempt{began: now}
	for name := range names {
		s.inFlight[name] = a
	}
	if len(batch) > 0 && s.canBlock(batch[0]) {
		s.mayBlock++
	}
	if s.starting == 0 && s.runnableLocked(1, limit) > 0 {
		s.startLocked(limit)
	}
	return batch
}

// run makes one attempt at a batch, and closes the connection.
func (s *scheduler) run(c *conn, batch []*request) {
	defer c.close()
	if len(batch) == 0 {
		return
	}
	parent := context.Background()
	if len(batch) == 1 {
		parent = context.WithoutCancel(batch[0].ctx)
	}
	ctx, cancel := s.d.life.WithTimeout(parent, statementTimeout+8*s.d.clock.roundTrip())
	defer cancel()
	s.mu.Lock()
	s.inFlight[batch[0].name].cancel = cancel
	s.mu.Unlock()
	runStep(ctx, c, batch)
	if ctx.Err() == context.DeadlineExceeded {
		s.d.discardIdleSoon()
	}
	if c.readOnly {
		// This connection is discarded. Retry until the request has had a new one, which may reach a new primary.
		_, _, idle := s.d.poolStats()
		for _, r := range batch {
			if r.result.outcome == notApplied && fault.Of(r.result.err).ReadOnly {
				r.result.transient = idle > 0 || !r.lastChance
				r.lastChance = idle == 0
			}
		}
	}
}

// finish answers the requests of a batch or queues them again, and reports whether the worker should continue.
func (s *scheduler) finish(batch []*request) (more bool) {
	roundTrip, limit := s.d.clock.roundTrip(), s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(batch) > 0 && s.canBlock(batch[0]) {
		s.mayBlock--
	}
	var retries []*request
	var longest time.Duration
	for _, r := range batch {
		delete(s.inFlight, r.name)
		if r.abandoned || !r.shouldRetry() {
			close(r.done)
			continue
		}
		r.attempts++
		r.writing = false
		r.lastErr, r.wasUnknown = r.result.err, r.wasUnknown || r.result.outcome == unknown
		retries = append(retries, r)
		if delay := r.backoff(roundTrip); r.yields {
			r.notBefore = time.Now().Add(delay)
			time.AfterFunc(delay, s.resume)
		} else {
			longest = max(longest, delay)
		}
	}
	if longest > 0 { // Those that do not yield stay in one batch.
		at := time.Now().Add(longest)
		for _, r := range retries {
			if !r.yields {
				r.notBefore = at
			}
		}
		time.AfterFunc(longest, s.resume)
	}
	if len(retries) > 0 {
		s.prependLocked(retries)
	}
	if s.d.life.Err() != nil || s.workers > limit || s.runnableLocked(1, limit) == 0 {
		s.workers--
		return false
	}
	s.starting++
	return true
}
