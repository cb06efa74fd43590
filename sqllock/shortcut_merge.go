package sqllock

import (
	"runtime"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file lets requests for different mutexes share one statement, most of whose cost does not depend on its rows. It
// gathers the requests that are ready, selects their batch, and divides the response among them.

const (
	// maxMerged limits the rows of a statement that reports them as a mask of 32 bits.
	maxMerged = 32

	// Requests stop gathering after quietYields in a row that bring no other, or after maxGathering.
	quietYields  = 4
	maxGathering = 500 * time.Microsecond
)

// mergeKey is for a shortcut: requests that are ready at the same moment, and have the same key, share a statement even
// if each could have a connection of its own. None of them waits for a response to do so.
//
// Only requests that need one statement, alone or together, and that skip a locked row have a key: see
// shortcut_fastpath.go and shortcut_solerelease.go. The zero value merges with nothing.
type mergeKey struct {
	statement mergedStatement

	// What the holds of merged acquisitions have in common.
	ttl                  time.Duration
	span, limit, permits int
	who                  driver.Holder
}

type mergedStatement uint8

const (
	notMerged mergedStatement = iota
	mergedAcquire
	mergedRelease
)

func (r *request) mergeable() bool { return r.mergeKey.statement != notMerged }

// gather queues a mergeable request, and reports whether it has done so. That is only under load.
//
// The first such request yields the processor, for as long as others arrive. No worker is started for them meanwhile.
func (s *scheduler) gather(r *request) (queued bool) {
	if !r.mergeable() || !s.driver.uses(mergeReady) {
		return false
	}
	s.mu.Lock()
	idle := len(s.inFlight) == 0 && len(s.pending) == 0 && !s.merging
	if idle { // No other request is likely to come, so a yield would only add latency.
		s.mu.Unlock()
		return false
	}
	r.gathering = true
	s.pending = append(s.pending, r)
	s.gathered++
	first := s.gathered == 1
	s.mu.Unlock()
	if first {
		s.yield()
		s.startGathered()
	}
	return true
}

// yield lets the goroutines run that are ready.
func (s *scheduler) yield() {
	began := time.Now()
	before, quiet := 1, 0
	for quiet < quietYields && before < maxMerged && time.Since(began) < maxGathering {
		runtime.Gosched()
		s.mu.Lock()
		after := s.gathered
		s.mu.Unlock()
		quiet++
		if after > before {
			before = after
			quiet = 0
		}
	}
}

// startGathered lets the gathered requests run, and starts a worker for each key. [scheduler.take] starts further ones
// for more than maxMerged requests.
func (s *scheduler) startGathered() {
	limit := s.limit()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gathered = 0
	started := make([]*mergeKey, 0, maxInFlight)
	for _, r := range s.pending {
		if !r.gathering {
			continue
		}
		r.gathering = false
		hasWorker := slices.ContainsFunc(started, func(k *mergeKey) bool { return *k == r.mergeKey })
		if !hasWorker && s.inFlight[r.name] == nil && len(started) < maxInFlight {
			started = append(started, &r.mergeKey)
			s.startForLocked(r, limit)
		}
	}
}

// nextKeyLocked returns the key that all requests of the next batch must have, which may be the zero value. It returns
// nil if the connections are used up, unless the next request can have a full statement. With nil any requests share a
// batch, although that may cost them a read.
func (s *scheduler) nextKeyLocked(now time.Time, limit int) *mergeKey {
	room := blockingLimit(limit)
	connectionsUsedUp := s.workers >= room && len(s.pending)+len(s.inFlight) > room
	next := slices.IndexFunc(s.pending, func(r *request) bool { return s.canRunLocked(r, now, limit) })
	if !s.driver.uses(mergeReady) || next < 0 {
		return nil
	}

	key := &s.pending[next].mergeKey
	if connectionsUsedUp && !s.fillsStatementLocked(key, room) {
		return nil
	}
	return key
}

// fillsStatementLocked reports whether enough requests have a key to fill its statement, while workers with full statements
// would serve all pending requests in two round trips. A mixed batch would take as many, and costs the server more.
func (s *scheduler) fillsStatementLocked(key *mergeKey, workers int) bool {
	if key.statement == notMerged || len(s.pending) > 2*workers*maxMerged {
		return false
	}
	return s.countLocked(maxMerged, func(r *request) bool { return r.mergeKey == *key }) == maxMerged
}

// selectMergedLocked is [scheduler.selectLocked] for the requests with a key. It takes along those that are still
// gathering. A statement serves one request for each name, so further ones lose their key and can share a later batch.
func (s *scheduler) selectMergedLocked(key *mergeKey) (batch, rest []*request) {
	return s.divideLocked(func(batch []*request, r *request) bool {
		if len(batch) == maxMerged || r.mergeKey != *key || s.inFlight[r.name] != nil {
			return false
		}
		repeatsName := slices.ContainsFunc(batch, func(other *request) bool { return other.name == r.name })
		if repeatsName {
			r.mergeKey = mergeKey{}
		}
		return !repeatsName
	})
}

// mergedStatement returns the statement that can serve all requests of the step, or notMerged.
func (s *step) mergedStatement() mergedStatement {
	key := &s.requests[0].mergeKey
	repeatsName := len(s.requests) > len(s.names) // A statement writes each row only once.
	keysDiffer := slices.ContainsFunc(s.requests, func(r *request) bool { return r.mergeKey != *key })
	if len(s.requests) > maxMerged || repeatsName || keysDiffer {
		return notMerged
	}
	if key.statement == mergedAcquire && len(s.requests) == 1 {
		if s.requests[0].mayLackRow || s.driver.kind == PostgreSQL {
			return notMerged // For one row, [step.tryFastAcquire] is no slower.
		}
	}
	return key.statement
}

// answerApplied returns the requests that a merged statement has served to their callers, so that they do not wait for
// the further statements of the others.
func (s *step) answerApplied() {
	isApplied := func(r *request) bool { return r.result.outcome == applied }
	hasConflict := func(r *request) bool { return r.result.outcome == conflict }
	if !slices.ContainsFunc(s.requests, hasConflict) || !slices.ContainsFunc(s.requests, isApplied) {
		return
	}
	scheduler := &s.driver.scheduler
	scheduler.mu.Lock()
	for _, r := range s.requests {
		if isApplied(r) {
			s.names = slices.DeleteFunc(s.names, func(name string) bool { return name == r.name })
			delete(scheduler.inFlight, r.name)
			close(r.done)
		}
	}
	scheduler.mu.Unlock()
	scheduler.resume() // Other requests may have waited for those names.
}

// rowMask has bit i set if a statement has written its row i.
type rowMask uint32

func (m rowMask) has(i int) bool { return m>>i&1 == 1 }

// mergedResponse is the response to a statement that writes up to maxMerged rows.
type mergedResponse struct {
	written rowMask
	others  result    // of the rows that are not in the mask; a statement for one row has no mask
	now     int64     // the server's time, if an acquisition has written a row
	current *snapshot // the other rows, if the statement returns them
}

func (m mergedResponse) resultOf(i int) result {
	if m.written.has(i) {
		return result{outcome: applied}
	}
	return m.others
}
