package sqllock

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// acquisition is the arguments of the statement that grants a free name.
type acquisition struct {
	*record        // as it would be if it were granted at time 1
	deadline int64 // on the server's clock
}

// cutState cuts the encoded state around the four numbers that only the server knows.
func (a acquisition) cutState() (head, middle, tail string) {
	// No string in the JSON can contain these keys, because their quotes would be escaped.
	text := encode(a.Contents)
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
	a, ok := s.acquisition(r)
	if !ok {
		return
	}
	now, returned, err := s.c.dialect.acquire(ctx, s.c, a)
	s.returned = returned
	r.result = writeResult(now > 0, err)
	s.afterFastPath(r, a, now)
}

// acquisition returns false if not even a free name would be granted. The plain path then gives the answer.
func (s *step) acquisition(r *request) (a acquisition, ok bool) {
	template := s.grantAt(1, r)
	template.rev = newRevision()
	estimate, drift := s.d.clock.estimate()
	return acquisition{template, estimate + (statementTimeout + 2*drift).Microseconds()}, r.answer == nil
}

// afterFastPath completes a request that has its result. now is the server's time, if it was granted.
func (s *step) afterFastPath(r *request, a acquisition, now int64) {
	switch r.result.outcome {
	case applied:
		granted := s.grantAt(now, r)
		granted.rev = a.rev
		granted.changedAt = now
		s.d.clock.observe(now)
		s.d.cache.putWritten(granted)
		s.d.cleanup.startIfDue(r.name)
	case unknown:
		r.barrier.deadline = max(r.barrier.deadline, a.deadline)
	}
}

// barrier stops a statement of the fast path that has had no response, and that may reach the server after Leave.
//
// That statement checks no revision, so a new revision would not stop it. Instead it grants only if
// last < now <= deadline, where last is the row's largest token. Leave raises last to the deadline, and the condition
// can never hold again. Later tokens exceed the deadline, and in every version of pawl a release lowers last only to
// its own token. Cleanup moves last to the floor, which the statement checks too.
//
// Only steps use a barrier, and the steps of one name never overlap.
type barrier struct {
	deadline int64 // of the last statement with an unknown outcome; 0: there was none
}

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
