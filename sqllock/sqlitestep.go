package sqllock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// runInTransaction runs the step under the write lock of an embedded database. Inspections do not need that lock.
func (s *step) runInTransaction(ctx context.Context) {
	n := len(s.requests)
	if i := slices.IndexFunc(s.requests, func(r *request) bool { return !r.readOnly }); i >= 0 {
		n = i
	}
	inspections, changes := s.requests[:n], s.requests[n:]
	if err := s.loadAndApply(ctx, inspections); err != nil {
		setResults(inspections, unwrittenResult(err))
	}
	if len(changes) == 0 {
		return
	}
	delayedRenewal := func(r *request) bool { return r.isRenewal && r.attempts >= dbconn.BriefAttempts }
	if slices.ContainsFunc(changes, delayedRenewal) {
		s.c.spin = dbconn.RenewalSpin
	}
	err := s.c.dialect.transact(ctx, s.c, func() error { return s.loadAndApply(ctx, s.d.scheduler.beginWrite(changes)) })
	switch {
	case errors.Is(err, fault.ErrUnknown):
		setResults(changes, result{outcome: unknown, err: err})
	case err != nil:
		setResults(changes, unwrittenResult(err))
	}
	if fault.Of(err).Conflict {
		s.refuseWithoutWriting(ctx, changes)
	}
}

func (s *step) loadAndApply(ctx context.Context, requests []*request) error {
	if len(requests) == 0 {
		return nil
	}
	s.requests = requests
	snap, err := s.c.load(ctx, s.names)
	if err != nil {
		return err
	}
	return s.applyAndWrite(ctx, snap)
}

// unwrittenRefusal is the refusal of a Try that was decided by a read alone, so the request has not joined the queue.
type unwrittenRefusal struct{ error }

// When the row of a Try is first read while the write lock is taken, and how often after that. Brief contention among
// lock clients causes no read.
const refusalDelay, refusalInterval = 20 * time.Millisecond, 200 * time.Millisecond

// refuseWithoutWriting finds out which acquisitions would be refused, while another connection has the write lock. That
// is often the holder itself, for all of its work.
func (s *step) refuseWithoutWriting(ctx context.Context, requests []*request) {
	s.requests = slices.DeleteFunc(slices.Clone(requests), func(r *request) bool {
		return !r.refusable || time.Now().Before(r.nextRead)
	})
	if len(s.requests) == 0 {
		return
	}
	snap, err := s.c.load(ctx, s.names)
	if err != nil {
		return // The requests are retried.
	}
	s.begin(snap)
	if err := s.loadLiveness(ctx, snap); err != nil {
		return
	}
	for _, r := range s.requests {
		r.nextRead = time.Now().Add(refusalInterval)
		rec := snap.record(r.name)
		if rec.err != nil {
			continue
		}
		refusal := r.apply(s, rec.clone())
		if refusal != nil {
			refusal = unwrittenRefusal{refusal}
		}
		s.d.scheduler.setRefusal(r, refusal)
		if refusal != nil && !time.Now().Before(r.refuseFrom) {
			r.answer = refusal
			r.result = result{outcome: applied}
		}
	}
}
