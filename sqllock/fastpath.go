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

// acquire is the fast path: one statement that grants a name if it is free, whether or not it has a row. If it does
// not, the request stays pending, and acquire may return the current row.
//
// The statement checks no revision, so a new revision would not stop a copy that arrives after Leave. Instead it grants
// only if last < now <= deadline, where last is the row's largest token. After an unknown outcome Leave raises last to
// the deadline, and the condition can never hold again: no version of pawl lowers last below a token that was granted
// later, and cleanup moves it to the floor, which the statement checks too.
func (s *step) acquire(ctx context.Context, r *request) (current *snapshot) {
	template := s.grantAt(1, r)
	if r.answer != nil {
		return nil
	}
	template.rev = newRevision()
	now, drift := s.d.clock.estimate()
	a := acquisition{template, now + (statementTimeout + 2*drift).Microseconds()}
	now, current, err := s.c.dialect.acquire(ctx, s.c, a)
	switch r.result = writeResult(now > 0, err); r.result.outcome {
	case applied:
		granted := s.grantAt(now, r)
		granted.rev, granted.changedAt = a.rev, now
		s.d.clock.observe(now)
		s.d.cache.putWritten(granted)
		s.d.cleanup.startIfDue(r.name)
	case unknown:
		*r.barrier = max(*r.barrier, a.deadline)
	}
	return current
}

// grantAt applies a request to a free name at the given time.
func (s *step) grantAt(now int64, r *request) *record {
	snap := newSnapshot()
	snap.Now, snap.Wall = now, now
	s.begin(snap)
	rec := snap.record(r.name)
	s.apply(r, rec)
	return rec
}
