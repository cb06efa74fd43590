package sqllock

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file saves the read before a write. It keeps the rows that the driver has seen last, and applies requests to
// those. The statement checks the row and the time, so a stale entry costs only a conflict.

const (
	maxCachedRows = 2000
	maxCachedSize = 16 << 10 // bytes of values in one row
)

// rowCache holds the last known version of rows that are in use, for [step.tryCachedWrite]. An entry may be
// stale: the compare-and-swap then fails, and the step reads the row.
type rowCache struct {
	mu   sync.Mutex
	rows map[string]cachedRow
}

type cachedRow struct {
	*record           // never modified
	written time.Time // when this driver wrote it; zero if it was read
}

// peek returns a row that must not be modified, or nil.
func (c *rowCache) peek(name string) *record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rows[name].record
}

// putRead stores the rows of a snapshot, except those that this driver has written since it was requested.
func (c *rowCache) putRead(s *snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range s.order {
		if !c.rows[r.Name].written.After(s.sent) {
			c.putLocked(r, time.Time{})
		}
	}
}

// putWritten stores a row that this driver has written.
func (c *rowCache) putWritten(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(r, time.Now())
}

// putNotified stores a row that came with a notification, unless a later version is cached.
func (c *rowCache) putNotified(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if row, ok := c.rows[r.Name]; !ok || row.changedAt <= r.changedAt {
		c.putLocked(r, time.Now())
	}
}

func (c *rowCache) putLocked(r *record, written time.Time) {
	delete(c.rows, r.Name)
	if !cacheable(r) {
		return
	}
	if c.rows == nil {
		c.rows = make(map[string]cachedRow)
	}
	makeRoom(c.rows)
	c.rows[r.Name] = cachedRow{r.clone(), written}
}

// makeRoom evicts an arbitrary entry of a map that is full.
func makeRoom[V any](byName map[string]V) {
	if len(byName) < maxCachedRows {
		return
	}
	for name := range byName {
		delete(byName, name)
		return
	}
}

// cacheable leaves out free rows, which the fast path acquires without reading them, reserved rows and large values.
func cacheable(r *record) bool {
	onlyKept := len(r.Holds) == 1 && r.Holds[0].IsKept() // a minimum hold or a result
	if onlyKept && len(r.Queue) == 0 {
		return false // Nobody renews or releases it.
	}
	size := 0
	for _, h := range r.Holds {
		size += len(h.Value)
	}
	return r.err == nil && r.reservation == 0 && !r.Free() && size <= maxCachedSize
}

func (c *rowCache) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.rows, name)
}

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
	if !s.driver.uses(cachedWrite) {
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
		s.awaitHandover(ctx, row, snap.Now)
		if len(row.Queue) < longQueue { // Only [step.tryAppend] can succeed after that.
			return false
		}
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

// flushTime is about how long the acquisition by a notified waiter keeps its row locked.
const flushTime = time.Millisecond

// awaitHandover delays a new request for a name that is reserved, because a notified waiter is writing the row at this
// moment. Behind a long queue the request can afford to wait for the end of that write.
func (s *step) awaitHandover(ctx context.Context, row *record, now int64) {
	delay := s.driver.clock.RoundTrip() / 4
	if s.driver.product.notifies && len(row.Queue) >= longQueue && row.isActive(now) {
		delay += flushTime
	}
	task.Sleep(ctx, delay)
}

// cachedSnapshot returns the cached rows and the next time at which one of them changes by itself. It returns nil if a
// row is missing, or if that time is so near that the moment at which the write arrives would matter.
func (s *step) cachedSnapshot() (snap *snapshot, nextEvent int64) {
	now, drift := s.driver.clock.Estimate()
	// An inspection has no write that would check the cache, and a retry has reason to doubt it.
	first := s.requests[0]
	mustRead := first.readOnly || first.attempts > 0
	if mustRead || drift > maxDrift {
		return nil, 0
	}

	snap = newSnapshot()
	for _, name := range s.names {
		cached := s.driver.cache.peek(name)
		if cached == nil {
			return nil, 0
		}
		r := cached.clone()
		r.cached = cached
		snap.add(r)
		now = max(now, r.changedAt)
	}

	slack := minSlack + 2*s.driver.clock.RoundTrip() + 2*drift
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
	isOwn := func(waiter state.Waiter) bool { return waiter.Process == s.driver.process }
	switch {
	case w.result.outcome != applied || s.driver.product.embedded:
		s.driver.cache.remove(w.Name)
	case w.Free():
		s.driver.cache.remove(w.Name)
		s.driver.freed.add(w.Name)
	case w.sole == nil:
		s.driver.cache.putWritten(w.record)
	case slices.ContainsFunc(w.Queue, isOwn):
		s.driver.cache.remove(w.Name) // The acquisition of that waiter would conflict.
	default:
		// A sole release keeps waiters that it has not seen, so the copy only shows the next Try that there is a queue.
		stale := w.clone()
		stale.rev = newRevision()
		s.driver.cache.putWritten(stale)
	}
}
