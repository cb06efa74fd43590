package sqllock

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/state"
)

// soleHold is for a shortcut on MySQL: the release of a row's only hold needs no revision. One statement cuts the hold
// out of the column state, and leaves the queue as it is, however that has changed since the row was cached.
//
// That is enough because MySQL's waiters poll, so the release need not know whom to notify. Whoever reads the row next
// starts the grace periods: see [record.startGraceAfterRelease].
type soleHold struct {
	released bool       // the write does nothing but end this hold
	hold     state.Hold // as it was cached
}

// releasedSoleHold returns the zero value unless w only ends the one hold that its row had.
func (s *step) releasedSoleHold(holdsBefore []state.Hold, w *write) soleHold {
	if !s.d.uses(soleRelease) || s.d.kind != MySQL || len(s.requests) != 1 {
		return soleHold{}
	}
	if r := s.requests[0]; !r.isRelease || r.answer != nil || len(holdsBefore) != 1 || len(w.Holds) != 0 {
		return soleHold{}
	}
	return soleHold{released: true, hold: holdsBefore[0]}
}

// releaseSoleHold sends the statement, and returns its result.
func (c *conn) releaseSoleHold(ctx context.Context, w *write) result {
	onlyHold := state.Contents{Holds: []state.Hold{w.sole.hold}}
	prefix := strings.TrimSuffix(encode(onlyHold), "}")
	n, err := rowsAffected(c.exec(ctx, "release", w.key(), prefix, w.rev, w.Last, w.sole.hold.Top, int64(len(prefix))))
	return writeResult(n > 0, err)
}

// startGraceAfterRelease completes a row that was read after such a release. The grace periods count from that release.
func (r *record) startGraceAfterRelease() {
	if len(r.Holds) > 0 || len(r.Queue) == 0 || r.Queue[0].At != 0 || r.changedAt == 0 {
		return
	}
	r.Advance(r.changedAt)
	r.Changed = false
	r.Notifications = nil
}
