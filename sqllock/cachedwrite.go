package sqllock

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// minSlack is how late a write from the cache may arrive, besides two round trips and the drift.
	minSlack = 20 * time.Millisecond

	// maxDrift is the uncertainty of the clock estimate beyond which the cache is not used.
	maxDrift = 50 * time.Millisecond
)

// tryCachedWrite is a shortcut that saves the read: it applies the requests to cached rows, at the estimated time of the
// server. The write checks both the rows and the time, so a wrong guess is a conflict.
//
// Only a write proves the cache right. So if a row would stay unchanged, it sets no result and returns false.
func (s *step) tryCachedWrite(ctx context.Context) (tried bool) {
	if !s.d.uses(cachedWrite) {
		return false
	}
	snap, nextEvent := s.cachedSnapshot()
	if snap == nil {
		return false
	}
	first := s.requests[0]
	row := snap.record(first.name)
	if first.mayUseFastPath && len(row.Queue) == 0 && !row.Kind.Shared() {
		return false // The name may well be free by now, and then the fast path is quicker.
	}
	if first.mayUseFastPath && len(row.Holds) == 0 {
		// A notified waiter is writing the row at this moment. Let it finish.
		task.Sleep(ctx, s.d.clock.roundTrip()/4)
		return false
	}

	s.begin(snap)
	for _, r := range s.requests {
		s.apply(r, snap.record(r.name))
		if errors.Is(r.answer, state.ErrLivenessUnknown) {
			return false
		}
	}
	writes := s.writes(snap)
	if len(writes) < len(s.names) {
		return false
	}
	s.markSoleReleases(writes)

	valid := window{snap.Now, snap.Now + snap.Slack}
	if !slices.ContainsFunc(writes, func(w *write) bool { return !w.Free() }) {
		valid.to = nextEvent - 1 // The rows contain no times, so any delay is harmless while the holds last.
	}
	if err := s.commit(ctx, writes, valid); err != nil {
		setResults(s.requests, unwrittenResult(err))
	}
	return true
}

// cachedSnapshot returns the cached rows and the next time at which one of them changes by itself. It returns nil if a
// row is missing, or if that time is so near that the moment at which the write arrives would matter.
func (s *step) cachedSnapshot() (snap *snapshot, nextEvent int64) {
	now, drift := s.d.clock.estimate()
	if first := s.requests[0]; drift > maxDrift || first.readOnly || first.attempts > 0 {
		return nil, 0
	}
	snap = newSnapshot()
	for _, name := range s.names {
		cached := s.d.cache.peek(name)
		if cached == nil {
			return nil, 0
		}
		r := cached.clone()
		r.cached = cached
		snap.add(r)
		now = max(now, r.changedAt)
	}
	slack := minSlack + 2*s.d.clock.roundTrip() + 2*drift
	snap.Moment = state.Moment{Now: now, Wall: now, Slack: slack.Microseconds()}
	nextEvent = math.MaxInt64
	for _, r := range snap.order {
		nextEvent = min(nextEvent, r.nextEvent(now))
	}
	if nextEvent <= now+snap.Slack+1 {
		return nil, 0
	}
	return snap, nextEvent
}

// nextEvent returns the first time after now at which a hold expires or a grace period begins or ends.
func (r *record) nextEvent(now int64) int64 {
	next := int64(math.MaxInt64)
	consider := func(t int64) {
		if t > now {
			next = min(next, t)
		}
	}
	for _, h := range r.Holds {
		consider(h.Until)
	}
	for _, w := range r.Queue {
		consider(w.At)
		consider(w.At + w.Grace)
	}
	return next
}

// updateCache stores a row that was written, and forgets one whose contents on the server are not known.
func (s *step) updateCache(w *write) {
	if w.result.outcome == applied && w.Free() && !s.d.product.embedded {
		s.d.freed.add(w.Name)
	}
	if w.result.outcome != applied || w.sole != nil || s.d.product.embedded {
		s.d.cache.remove(w.Name)
		return
	}
	s.d.cache.putWritten(w.record)
}
