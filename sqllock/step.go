package sqllock

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// step is one attempt at a batch of requests: read the rows without locks, apply the requests in memory, and write each
// changed row with a compare-and-swap on its revision. No lock is held between the statements, so isolation levels and
// poolers do not matter.
//
// Two shortcuts save the read: the rows may come from the cache, and a free name is acquired by a statement that needs
// no knowledge of its row.
type step struct {
	state.Step // the time and the context for package state

	d        *Driver
	c        *conn
	requests []*request
	names    []string
	base     base // of the first request's row, before any change
	handover bool // a request has released a hold, or turned a queued waiter into one
	queued   bool // a request has joined a queue, or stays in one
}

// write is a new version of a row.
type write struct {
	*record
	previous int64  // the revision that it replaces; 0: there was no row
	state    string // the encoded contents

	// released is set if the write only ends this hold, the row's only one. A dialect may then apply it to a row whose
	// queue has changed, and sets inexact because the row differs from the record.
	released *state.Hold
	inexact  bool

	// base is set if the write also applies to a row that differs only by new waiters at the end of its queue. They
	// are kept, and the row gets another revision than the record. So joining waiters do not delay a handover.
	base base

	result result
}

// base identifies a version of a row up to the end of its queue.
type base struct {
	prefix string // of the column state
	last   int64
	limit  int
}

func (r *record) base() base {
	if prefix, ok := strings.CutSuffix(r.queued, "]}"); ok {
		return base{prefix, r.Last, r.Limit}
	}
	return base{}
}

// args returns the arguments of the statement swap_one.
func (r *write) args(w window) []any {
	text := r.state
	if r.base.prefix != "" { // The statement appends the rest of the stored queue.
		text = strings.TrimSuffix(text, "]}")
	}
	return []any{r.key(), r.previous, r.rev, int64(r.Kind), int64(r.Limit), r.Last, r.End(), r.changedAt, text,
		w.from, w.to, r.base.prefix, r.base.last, int64(r.base.limit)}
}

func newRevision() int64 { return 1 + rand.Int64N(1<<62) }

// window is the range of the server's clock, in microseconds, in which a write is valid.
type window struct{ from, to int64 }

const (
	// maxWriteDelay limits how long after its read a write is valid. It is shorter than retention, so that a delayed
	// insert cannot succeed because the row was created, used and deleted in the meantime.
	maxWriteDelay = retention / 2

	// minSlack is how late a write from the cache may arrive, besides two round trips and the drift.
	minSlack = 20 * time.Millisecond

	// maxDrift is the uncertainty of the clock estimate beyond which the cache is not used.
	maxDrift = 50 * time.Millisecond
)

// runStep sets the result of each request.
func runStep(ctx context.Context, c *conn, batch []*request) {
	s := &step{d: c.d, c: c}
	for _, r := range batch {
		if r.readOnly { // It must not see changes that are not committed yet.
			s.requests = slices.Insert(s.requests, 0, r)
		} else {
			s.requests = append(s.requests, r)
		}
		s.names = append(s.names, r.name)
	}
	slices.Sort(s.names)
	if s.names = slices.Compact(s.names); s.d.product.embedded {
		s.runInTransaction(ctx)
		return
	}

	current, tried := s.fromCache(ctx)
	if r := batch[0]; !tried && len(batch) == 1 && r.barrier != nil && r.attempts == 0 {
		current = s.acquire(ctx, r)
	}
	// After a conflict the rows are read. If that conflicts too, the statement may have returned the current row.
	for round := 0; round < 3 && s.unfinished(); round++ {
		var err error
		switch {
		case round > 0 && (current == nil || s.requests[0].yields):
			return
		case current == nil:
			current, err = c.load(ctx, s.names)
		default:
			err = s.d.accept(current)
		}
		if err == nil {
			current, err = s.fromSnapshot(ctx, current)
		}
		if err != nil {
			setResults(s.requests, readResult(err))
			return
		}
		s.extendConflicting(ctx)
	}
}

// unfinished drops the requests that need no further attempt in this step, and reports whether any remain.
func (s *step) unfinished() bool {
	s.requests = slices.DeleteFunc(s.requests, func(r *request) bool {
		return r.result.outcome != pending && r.result.outcome != conflict
	})
	return len(s.requests) > 0
}

func setResults(requests []*request, res result) {
	for _, r := range requests {
		r.result = res
	}
}

// fromSnapshot applies the requests to rows that were just read. After a conflict it may return the current rows.
func (s *step) fromSnapshot(ctx context.Context, snap *snapshot) (*snapshot, error) {
	s.begin(snap)
	for _, r := range s.requests {
		rec := snap.record(r.name)
		if snap.readOnly && !r.readOnly { // Even an answer without a write, such as "not held", may be wrong.
			s.c.readOnly, r.result = true, readResult(fault.ErrReadOnly)
			continue
		}
		if rec.err != nil {
			r.result = result{outcome: notApplied, err: rec.err}
			continue
		}
		if s.apply(r, rec); errors.Is(r.answer, state.ErrLivenessUnknown) {
			if err := s.c.loadHeartbeats(ctx, snap); err != nil {
				return nil, err
			}
			s.Alive = func(process string) bool { return process == s.d.process || snap.isAlive(process) }
			s.apply(r, rec)
		}
		r.result = result{outcome: applied} // Unless the write of its row fails.
	}
	writes := s.writes(snap)
	if len(writes) > 0 && !snap.version.Valid { // The tables were emptied.
		if _, err := s.c.exec(ctx, "initialize"); err != nil {
			return nil, err
		}
	}
	return s.commit(ctx, writes, window{0, snap.Now + maxWriteDelay.Microseconds()})
}

// fromCache applies the requests to cached rows, at the estimated time. The write checks both the rows and the time. It
// reports whether it has tried: only a write proves the cache right, so it does not if a row would stay unchanged.
func (s *step) fromCache(ctx context.Context) (current *snapshot, tried bool) {
	snap, nextEvent := s.cachedSnapshot()
	if snap == nil {
		return nil, false
	}
	first := s.requests[0]
	switch r := snap.record(first.name); {
	case first.barrier == nil:
	case len(r.Queue) == 0 && !r.Kind.Shared():
		return nil, false // The name may well be free by now, and then the fast path is quicker.
	case len(r.Holds) == 0: // A notified waiter is writing the row at this moment. Let it finish.
		task.Sleep(ctx, s.d.clock.roundTrip()/4)
		return nil, false
	}
	holds := slices.Clone(snap.record(first.name).Holds)
	s.begin(snap)
	for _, r := range s.requests {
		if s.apply(r, snap.record(r.name)); errors.Is(r.answer, state.ErrLivenessUnknown) {
			return nil, false
		}
	}
	writes := s.writes(snap)
	if len(writes) < len(s.names) {
		return nil, false
	}
	if len(s.requests) == 1 && first.isRelease && first.answer == nil && len(holds) == 1 && len(writes[0].Holds) == 0 {
		writes[0].released = &holds[0]
	}
	valid := window{snap.Now, snap.Now + snap.Slack}
	if !slices.ContainsFunc(writes, func(w *write) bool { return !w.Free() }) {
		valid.to = nextEvent - 1 // The rows contain no times, so any delay is harmless while the holds last.
	}
	current, err := s.commit(ctx, writes, valid)
	if err != nil {
		setResults(s.requests, readResult(err))
	}
	return current, true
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
		r := s.d.cache.get(name)
		if r == nil {
			return nil, 0
		}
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

func (s *step) begin(snap *snapshot) {
	s.queued, s.handover, s.base = false, false, snap.record(s.requests[0].name).base()
	s.Step = state.Step{Moment: snap.Moment, Floor: snap.floor, Process: s.d.process,
		NoHoldNotifications: !s.d.product.notifies}
}

func (s *step) apply(r *request, rec *record) {
	rec.SkipFlush = false // Unless this request allows it again.
	r.answer = r.apply(s, rec)
}

// writes returns the new versions of the rows that have changed.
func (s *step) writes(snap *snapshot) (writes []*write) {
	for _, name := range s.names {
		if r := snap.records[name]; r != nil && r.Changed {
			w := &write{record: r, previous: r.rev, state: encode(r.Contents)}
			// If the last waiter is not notified, one behind it would not be either.
			if n := len(r.Queue); len(s.requests) == 1 && s.handover && n > 0 && r.Queue[n-1].At == 0 {
				w.base = s.base
			}
			r.rev, r.changedAt = newRevision(), s.Now
			r.setStored(w.state)
			writes = append(writes, w)
		}
	}
	return writes
}

// commit sends the writes and passes their results on to the requests. An error means that nothing was written.
func (s *step) commit(ctx context.Context, writes []*write, valid window) (current *snapshot, err error) {
	if s.queued { // Others remove a waiter whose process has no heartbeat.
		if err := s.d.heartbeat.ensure(ctx, s.c); err != nil {
			return nil, err
		}
	}
	if len(writes) == 0 {
		return nil, nil
	}
	current = s.c.dialect.swap(ctx, s.c, writes, valid)
	results := make(map[string]result, len(writes))
	for _, w := range writes {
		results[w.Name] = w.result
		if w.result.outcome != applied || w.inexact || s.d.product.embedded {
			s.d.cache.remove(w.Name)
		} else {
			s.d.cache.putWritten(w.record)
		}
		if w.result.outcome == applied {
			s.d.deliverOwn(w)
		}
	}
	for _, r := range s.requests {
		if res, written := results[r.name]; written && !r.readOnly {
			r.result = res
		}
	}
	s.d.cleanup.startIfDue(writes[0].Name)
	return current, nil
}
