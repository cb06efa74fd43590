package sqllock

import (
	"context"
	"errors"
)

// This file runs the two statements that wait for a locked row: a renewal's extension, and a reservation. Each write keeps
// its row locked until it is flushed, so a statement that skips locked rows hardly ever finds a busy one unlocked.
//
// Another program may lock the row at that very moment, and keep it locked. PostgreSQL then ends the wait after 250 ms and
// MariaDB after a second. MySQL has no timeout for one statement. So a wait must cost other names nothing:
//
//   - A request waits only after it has seen others write the row, and does not wait again until it sees that anew.
//   - Its batch has no other name.
//   - Such batches use at most half of the connections, and are interrupted if a renewal gets none.
//   - On MySQL it takes a slot for its name, and none of those that are kept for renewals and releases: see mysql_admit.go.

// wantsRowWait reports whether the next attempt at a request should begin with a statement that waits for its row.
func (r *request) wantsRowWait() bool {
	switch {
	case r.result.outcome != conflict:
		return false
	case r.extendable:
		return r.contention.rowIsBusy
	}
	return r.contention.shouldReserve()
}

// mayShareBatch reports whether two requests may be in one batch, as far as waiting for a row decides that.
func mayShareBatch(a, b *request) bool {
	if !a.waitsForRow && !b.waitsForRow {
		return a.name == b.name || !a.mayMeetInsert && !b.mayMeetInsert
	}
	return a.waitsForRow == b.waitsForRow && a.name == b.name && a.extendable == b.extendable
}

// rowWaitLimit returns how many of limit workers may run batches that wait for their row.
func rowWaitLimit(limit int) int { return max(limit/2, 1) }

// runWaiting is [step.run] for a batch that waits for its row.
func (s *step) runWaiting(ctx context.Context) {
	if s.requests[0].extendable {
		s.extendWaiting(ctx)
		return
	}
	if err := s.reserve(ctx); err != nil { // A reservation changes no hold and no waiter, so its outcome does not matter.
		setResults(s.requests, failedReservationResult(err))
		forgetContention(s.requests)
		return
	}
	s.runPlain(ctx)
}

// failedReservationResult lets a request go on after a wait that has timed out or was interrupted.
func failedReservationResult(err error) result {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return lostRace
	}
	return unwrittenResult(err)
}

// extendWaiting sends the extensions that the last attempt has recorded. Those beyond one statement get another attempt.
func (s *step) extendWaiting(ctx context.Context) {
	setResults(s.requests, lostRace)
	batch := s.requests[:min(len(s.requests), maxExtensions)]
	res := s.conn.extend(ctx, "extend_waiting", batch)
	setResults(batch, res)
	if res.outcome != applied {
		forgetContention(s.requests)
	}
}

// forgetContention keeps requests from waiting for their row until they see others write it again.
func forgetContention(requests []*request) {
	for _, r := range requests {
		r.contention = contention{}
	}
}

// endRowWaits interrupts the batches that wait for their row, after a renewal has timed out for lack of a connection. The
// requests that are about to wait do not, so the retry of that renewal finds a connection.
func (s *scheduler) endRowWaits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.inFlight {
		if a.waitsForRow && a.cancel != nil {
			a.cancel()
		}
	}
	for _, r := range s.pending {
		if r.waitsForRow {
			r.waitsForRow = false
			r.contention = contention{}
		}
	}
}
