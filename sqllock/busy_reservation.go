package sqllock

import (
	"context"

	"github.com/pawl-lock/pawl/driver"
)

// This file ends a series of conflicts. A compare-and-swap succeeds only if nobody writes the row for a whole round trip,
// and processes that are nearer to the server may never pause that long. So a request that keeps losing reserves the row:
// it puts a deadline before the contents, whatever they are. Others then do not write until that has passed, or the
// request has removed it with its own write. busy_contention.go decides when a request reserves.
//
//	{"reservation":1798761600000000,"holds":[A]}
//	{"reservation":1798761600000000}
//
// The statements that need no revision compare the beginning of the column, so they refuse such a row. Only an [extension]
// does not. Exclusion never depends on a reservation: the write that follows is an ordinary compare-and-swap.

// isResult reports whether the row is a stored result. Statements know those by the beginning of the column state.
func (r *record) isResult() bool {
	return r.Kind == driver.Once && len(r.Holds) > 0 && r.Holds[0].IsKept()
}

// honorReservations calls [honorReservation] for the rows that have one. All requests have been applied in memory.
func (s *step) honorReservations(snap *snapshot) {
	for _, rec := range snap.order {
		if rec.reservation == 0 {
			continue
		}
		var writers []*request
		for _, r := range s.requests {
			if r.name == rec.Name && !r.readOnly && r.result.err == nil {
				writers = append(writers, r)
			}
		}
		honorReservation(rec, writers)
	}
}

// honorReservation decides whether and how a row with a reservation is written. The first case that applies counts:
//
//	the reservation is that of a request   the row is written without it, even if all requests were refused
//	the reservation has ended              if the row is written, then without it
//	the requests have changed nothing      their answers stand
//	all requests are urgent                the row is written with it, since a wait could cost a lease or a position
//	otherwise                              nothing is written, and the requests have a conflict
func honorReservation(rec *record, requests []*request) {
	isOwn, hasEnded, allUrgent := false, false, true
	for _, r := range requests {
		isOwn = isOwn || r.contention.hasReservation()
		hasEnded = hasEnded || !r.contention.seen.inForce()
		allUrgent = allUrgent && r.urgent
	}
	switch {
	case isOwn:
		rec.reservation = 0
		rec.Changed = true
	case hasEnded:
		rec.reservation = 0
	case !rec.Changed, allUrgent:
	default:
		rec.Changed = false
		setResults(requests, lostRace)
	}
}

// reserve reserves the row of the step, unless it has a reservation. A write removes one that has ended.
func (s *step) reserve(ctx context.Context) error {
	first := s.requests[0]
	length := first.contention.reservationLength().Microseconds()
	end, current, err := s.conn.dialect.reserve(ctx, s.conn, keyOf(first.name), newRevision(), length)
	s.returned = current
	for _, r := range s.requests {
		r.contention.own = end
	}
	return err
}

func (p *postgres) reserve(ctx context.Context, c *conn, args ...any) (serverTime, *snapshot, error) {
	written, current, err := p.writeAndRead(ctx, c, "reserve", args...)
	if !written.has(0) {
		return 0, current, err
	}
	return current.order[0].reservation, current, nil
}

func (mysql) reserve(ctx context.Context, c *conn, args ...any) (serverTime, *snapshot, error) {
	end, err := reportedTime(c.exec(ctx, "reserve", args...))
	return serverTime(end), nil, err
}
