package sqllock

import (
	"context"
	"fmt"
	"strings"
)

// acquisition is the arguments of the statement that grants a free name.
type acquisition struct {
	*record        // as it would be if it were granted at time 1
	deadline int64 // on the server's clock
}

// args cuts the encoded state around the four numbers that only the server knows.
func (a acquisition) args() []any {
	h := a.Holds[0]
	middle := fmt.Sprintf(`,"permits":%d,"until":`, h.Permits)
	// No string in the JSON can contain this text, because its quotes would be escaped.
	numbers := fmt.Sprintf(`"token":%d,"top":%d%s%d,"since":%d`, h.Token, h.Top, middle, h.Until, h.Since)
	head, tail, _ := strings.Cut(encode(a.Contents), numbers)
	return []any{a.key(), []byte(a.Name), a.rev, int64(a.Kind), int64(a.Limit), h.Top - h.Token, h.Until - h.Since,
		a.deadline, head + `"token":`, middle, tail}
}

// tryFastAcquire is a shortcut, the fast path: one statement that grants a name if it is free, whether or not it has a
// row. If the name is not free, the result is a conflict, and the plain path follows.
func (s *step) tryFastAcquire(ctx context.Context) {
	r := s.requests[0]
	if len(s.requests) > 1 || !r.mayUseFastPath || r.attempts > 0 {
		return
	}
	template := s.grantAt(1, r)
	if r.answer != nil { // The plain path gives the answer.
		return
	}
	template.rev = newRevision()
	estimate, drift := s.d.clock.estimate()
	a := acquisition{template, estimate + (statementTimeout + 2*drift).Microseconds()}
	now, returned, err := s.c.dialect.acquire(ctx, s.c, a)
	s.returned = returned
	r.result = writeResult(now > 0, err)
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
	snap := newSnapshot()
	snap.Now = now
	snap.Wall = now
	s.begin(snap)
	rec := snap.record(r.name)
	s.apply(r, rec)
	return rec
}
