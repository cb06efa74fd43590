package sqllock

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file acquires a free name with one statement and no read: an upsert for any name, or an update that names share
// which this driver has just freed. Neither checks a revision, so a barrier stops one that arrives late.

// acquisition is the arguments of the statement that grants a free name.
type acquisition struct {
	*record        // as it would be if it were granted at time 1
	deadline int64 // on the server's clock
}

// cutState cuts the encoded state around the four numbers that only the server knows.
func (a acquisition) cutState() (head, middle, tail string) {
	// No string in the JSON can contain these keys, because their quotes would be escaped.
	text := statejson.Encode(a.Contents)
	end := func(key string) int { return strings.Index(text, key) + len(key) }
	return text[:end(`,"token":`)], text[strings.Index(text, `,"permits":`):end(`,"until":`)],
		strings.TrimLeft(text[end(`,"since":`):], "0123456789")
}

func (a acquisition) args() []any {
	h := a.Holds[0]
	head, middle, tail := a.cutState()
	return []any{a.key(), []byte(a.Name), a.rev, int64(a.Kind), int64(a.Limit), h.Top - h.Token, h.Until - h.Since,
		a.deadline, head, middle, tail}
}

// tryFastAcquire is a shortcut, the fast path: one statement that grants a name if it is free, whether or not it has a
// row. If the name is not free, the result is a conflict, and the plain path follows.
func (s *step) tryFastAcquire(ctx context.Context) {
	r := s.requests[0]
	if len(s.requests) > 1 || !r.mayUseFastPath || r.attempts > 0 {
		return
	}
	// On MySQL a refusal locks the row, which delays its release, and needs a read anyway.
	if s.driver.kind == MySQL && s.driver.wasJustInUse(r.name) {
		return
	}
	a, ok := s.acquisition(r)
	if !ok {
		return
	}
	now, returned, err := s.conn.dialect.acquire(ctx, s.conn, a)
	s.returned = returned
	r.result = writeResult(now > 0, err)
	s.lostFreeRow = returned != nil && returned.isGrantable(r.name)
	s.afterFastPath(r, a, now)
}

// wasJustInUse reports whether the cache has a row that was written a moment ago.
func (d *Driver) wasJustInUse(name string) bool {
	row := d.cache.peek(name)
	now, _ := d.clock.Estimate()
	return row != nil && row.isActive(now)
}

// isGrantable reports whether the fast path would grant a name as it is in s.
func (s *snapshot) isGrantable(name string) bool {
	row := s.record(name)
	return row.err == nil && row.Free() && row.reservation == 0 && max(row.Last, s.floor) < s.Now
}

// acquisition returns false if not even a free name would be granted. The plain path then gives the answer.
func (s *step) acquisition(r *request) (a acquisition, ok bool) {
	template := s.grantAt(1, r)
	template.rev = newRevision()
	return acquisition{template, s.driver.deadline()}, r.answer == nil
}

// deadline returns the server's time until which a statement that checks no revision may take effect.
func (d *Driver) deadline() int64 {
	estimate, drift := d.clock.Estimate()
	return estimate + (statementTimeout + 2*drift).Microseconds()
}

// afterFastPath completes a request that has its result. now is the server's time, if it was granted.
func (s *step) afterFastPath(r *request, a acquisition, now int64) {
	switch r.result.outcome {
	case applied:
		granted := s.grantAt(now, r)
		granted.rev = a.rev
		granted.changedAt = now
		s.driver.clock.Observe(now)
		s.driver.cache.putWritten(granted)
		s.driver.cleanup.startIfDue(r.name)
	case unknown:
		r.barrier.add(a.deadline)
	}
}

// barrier stops a statement of the fast path that has had no response, and that may reach the server after Leave.
//
// That statement checks no revision, so a new revision would not stop it. Instead it grants only if
// last < now <= deadline, where last is the row's largest token. Leave raises last to the deadline, and the condition
// can never hold again. Later tokens exceed the deadline, and in every version of pawl a release lowers last only to
// its own token. Cleanup moves last to the floor, which the statement checks too.
//
// The same stops the statement that appends a waiter, which requires last < deadline and now <= deadline.
//
// Only steps use a barrier, and the steps of one name never overlap.
type barrier struct {
	deadline int64 // of the last statement with an unknown outcome; 0: there was none
}

func (b *barrier) add(deadline int64) { b.deadline = max(b.deadline, deadline) }

// raise changes a row so that the statement cannot acquire it.
func (b *barrier) raise(rec *record) {
	if b.deadline == 0 {
		return
	}
	// Last must change: a holder whose reserved tokens end at Last would lower it again with its release.
	rec.Last = max(rec.Last+1, b.deadline)
}

// grantAt applies a request to a free name at the given time.
func (s *step) grantAt(now int64, r *request) *record {
	s.beginAt(state.Moment{Now: now, Wall: now}, 0)
	rec := &record{Record: state.Record{Name: r.name}}
	s.apply(r, rec)
	return rec
}

// freedRows has the names whose rows this driver has recently left free. Cleanup does not delete those yet.
type freedRows struct {
	mu    sync.Mutex
	names map[string]time.Time
}

func (f *freedRows) add(name string) {
	if len(name) > maxPlainKey {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.names == nil {
		f.names = make(map[string]time.Time)
	}
	makeRoom(f.names)
	f.names[name] = time.Now()
}

// remove forgets a name, and reports whether it was freed recently.
func (f *freedRows) remove(name string) (recent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.names[name]
	delete(f.names, name)
	return ok && time.Since(at) < retention/2
}

// allowReacquire marks the Try of a mutex for [step.reacquire], if this driver has just freed its row and has not seen
// it in use since.
func (d *Driver) allowReacquire(r *request, want *driver.Request, span int) {
	if !d.uses(reacquisition) || !r.mayUseFastPath || want.Kind != driver.Exclusive {
		return
	}
	recent := d.freed.remove(r.name)
	if recent && d.cache.peek(r.name) == nil {
		r.holdID = want.ID
		r.mergeKey = mergeKey{mergedAcquire, want.TTL, span, want.Limit, want.Permits, want.Who}
	}
}

// reacquisitions is the arguments of the statement that grants free rows. Their holds differ only in the ID.
type reacquisitions struct {
	acquisition // of the first
	keys        [][]byte
	heads       []string // of the column state, up to the token
}

// args returns the arguments that follow the keys and the heads.
func (a reacquisitions) args() []any {
	h := a.Holds[0]
	_, middle, tail := a.cutState()
	return []any{a.rev, int64(a.Kind), int64(a.Limit), h.Top - h.Token, h.Until - h.Since, a.deadline, middle, tail}
}

// reacquire is a shortcut: the fast path for names that have a row. It inserts nothing, so its statement never waits
// for a locked row, and can serve several names.
//
// The conditions for a grant are those of [step.tryFastAcquire], and so is the [barrier]. It does not matter who has used
// a name in between. One that is not free, or has no row any more, has a conflict, and the plain path follows.
func (s *step) reacquire(ctx context.Context) {
	first, ok := s.acquisition(s.requests[0])
	if !ok {
		return
	}
	n := len(s.requests)
	a := reacquisitions{first, make([][]byte, n), make([]string, n)}
	for i, r := range s.requests {
		a.keys[i] = keyOf(r.name)
		a.heads[i] = string(statejson.EncodeHead(driver.Exclusive, r.holdID))
	}
	response := s.conn.dialect.reacquire(ctx, s.conn, a)
	s.returned = response.current
	for i, r := range s.requests {
		r.result = response.resultOf(i)
		s.afterFastPath(r, first, response.now)
	}
}
