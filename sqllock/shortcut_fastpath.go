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

// This file acquires a free name with one statement and no read, which several mutexes can share. The statement checks no
// revision, so a barrier stops one that arrives late.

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

// allowMergedAcquire gives the Try of a mutex its [mergeKey], unless the cache shows that the name is in use.
func (d *Driver) allowMergedAcquire(r *request, want *driver.Request, span int) {
	if !d.uses(mergedAcquisition) || !r.mayUseFastPath || want.Kind != driver.Exclusive || len(r.name) > maxPlainKey {
		return
	}
	r.mayLackRow = !d.freed.remove(r.name)
	if d.cache.peek(r.name) != nil {
		return
	}
	if server := d.server.Load(); r.mayLackRow && (server == nil || !server.dialect.mergesUpserts()) {
		return
	}
	r.holdID = want.ID
	r.mergeKey = mergeKey{mergedAcquire, want.TTL, span, want.Limit, want.Permits, want.Who}
}

// acquisitions is the arguments of a statement that grants several free names. Their holds differ only in the ID.
type acquisitions struct {
	acquisition // of the first
	keys        [][]byte
	heads       []string // of the column state, up to the token
	inserts     bool     // some of the names may have no row
}

// args returns the arguments that follow the keys and the heads.
func (a acquisitions) args() []any {
	h := a.Holds[0]
	_, middle, tail := a.cutState()
	return []any{a.rev, int64(a.Kind), int64(a.Limit), h.Top - h.Token, h.Until - h.Since, a.deadline, middle, tail}
}

// acquireMerged is a shortcut: the fast path for several names. If this driver has just freed all of them, the statement
// only updates rows, which costs the server less. Otherwise it also inserts the rows that are missing.
//
// The conditions for a grant are those of [step.tryFastAcquire], and so is the [barrier]. It does not matter who has used
// a name in between. One that the statement does not grant has a conflict, and the plain path follows.
func (s *step) acquireMerged(ctx context.Context) {
	first, ok := s.acquisition(s.requests[0])
	if !ok {
		return
	}

	n := len(s.requests)
	a := acquisitions{acquisition: first, keys: make([][]byte, n), heads: make([]string, n)}
	for i, r := range s.requests {
		a.keys[i] = keyOf(r.name)
		a.heads[i] = string(statejson.EncodeHead(driver.Exclusive, r.holdID))
		a.inserts = a.inserts || r.mayLackRow
	}

	response := s.conn.dialect.acquireMerged(ctx, s.conn, a)
	s.returned = response.current

	// On PostgreSQL the whole statement fails behind one uncommitted row. The plain path would wait for that row, so each
	// name is retried in a batch of its own.
	s.lostFreeRow = a.inserts && response.current == nil && s.driver.kind == PostgreSQL
	for i, r := range s.requests {
		r.mayMeetInsert = s.lostFreeRow
		r.result = response.resultOf(i)
		s.afterFastPath(r, first, response.now)
	}
}
