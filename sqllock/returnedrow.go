package sqllock

import "context"

// maxRepeats limits how often one step applies its requests again, because other requests wait for its connection.
const maxRepeats = 2

// hasReturnedRow reports whether a shortcut saves the next read: on PostgreSQL, a write of one row that conflicts returns
// what a read would.
func (s *step) hasReturnedRow() bool { return s.returned != nil && s.d.uses(returnedRow) }

// takeReturnedRow returns that row, once, and checks it as the result of a read is checked.
func (s *step) takeReturnedRow() (*snapshot, error) {
	snap := s.returned
	s.returned = nil
	return snap, s.d.accept(snap)
}

// repeatOnReturnedRow retries a conflict at once, while the returned row is likely to be current. Requests that yield
// are left to the scheduler's backoff.
func (s *step) repeatOnReturnedRow(ctx context.Context) {
	for range maxRepeats {
		s.dropFinished()
		if len(s.requests) == 0 || s.requests[0].yields || !s.hasReturnedRow() {
			return
		}
		s.readApplyWrite(ctx)
	}
}
