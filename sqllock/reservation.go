package sqllock

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file ends a series of conflicts. A compare-and-swap succeeds only if nobody writes the row for a whole round trip,
// and processes that are nearer to the server may never pause that long. So a request that keeps losing reserves the row:
// it puts a deadline before the contents, whatever they are. Others then do not write until that has passed, or the
// request has removed it with its own write.
//
//	{"reservation":1798761600000000,"holds":[A]}
//	{"reservation":1798761600000000}
//
// The statements that need no revision compare the beginning of the column, so they refuse such a row. Only an [extension]
// does not. Exclusion never depends on a reservation: the write that follows is an ordinary compare-and-swap.

const (
	reservationStart = `{"reservation":`

	// A request reserves after it has read so many versions of its row, or so many in a row from a faster writer. Among
	// equals a compare-and-swap is a fair lottery, and cheaper than a reservation. A write of theirs that needs no read
	// looks faster too, so one or two such versions show nothing.
	maxVersions, maxFasterVersions = 12, 3

	// The reservation of a process that dies or pauses delays the others for a time within these bounds.
	minReservation, maxReservation = 100 * time.Millisecond, time.Second

	// A request that yields to a reservation reads the row again after this fraction of the time that is left.
	reservationPolls = 64

	// justWritten is the age, besides a round trip, up to which a row counts as busy at its first read.
	justWritten = 250 * time.Millisecond
)

// reservationIn returns the end of the reservation in the column state, or 0. Any other value of that field is ignored.
func reservationIn(text string) (end int64) {
	p := parser{rest: text}
	if p.skip("{") {
		parseNumber(&p, "reservation", &end)
	}
	return end
}

// withReservation adds a reservation to a column state that has none, unless end is 0.
func withReservation(text string, end int64) string {
	if end == 0 {
		return text
	}
	rest := strings.TrimPrefix(text, "{")
	if rest != "}" {
		rest = "," + rest
	}
	return reservationStart + strconv.FormatInt(end, 10) + rest
}

// contention is what a request has learned from reading its row. It decides without I/O.
type contention struct {
	versions  int  // that it has read
	faster    int  // of those, the last ones in a row that are from a faster writer
	rowIsBusy bool // others write the row, so whoever has it locked is most likely only committing

	rev      int64         // at the last read
	readAt   time.Time     // of the last read
	interval time.Duration // between the last two reads: at least a round trip

	own         int64         // the end of the request's last reservation
	reservation int64         // the end of the last one that it has read
	seenAt      time.Time     // when it first read that one
	left        time.Duration // of that one, at the last read; 0: the row was not reserved
}

// observe records a read of the row, at the time now of the server. A request that yields lets holders and queued waiters
// reserve first.
func (c *contention) observe(rec *record, now int64, roundTrip time.Duration, yields bool) {
	isFirst := c.readAt.IsZero()
	if !isFirst {
		c.interval = time.Since(c.readAt)
	}
	c.readAt = time.Now()

	// The time of a compare-and-swap is that of its read, so a row that is younger than a round trip has a faster writer.
	age := time.Duration(now-rec.changedAt) * time.Microsecond
	switch {
	case rec.rev == c.rev: // A row that stays locked has only one version.
	case age >= 0 && age < roundTrip:
		c.versions++
		c.faster++
	default:
		c.versions++
		c.faster = 0
	}
	c.rowIsBusy = rec.rev != c.rev && !isFirst || age >= 0 && age < justWritten+roundTrip
	c.rev = rec.rev

	c.observeReservation(rec.reservation, now)
	if c.mustYield() && yields {
		c.versions /= 2
		c.faster /= 2
	}
	if rec.isResult() { // The statement would refuse it.
		c.versions, c.faster = 0, 0
	}
}

// observeReservation ignores a reservation that ends too late, because it is damaged or the server's clock was set back.
// Whatever that clock does, the request yields to one reservation for at most maxReservation on its own.
func (c *contention) observeReservation(end, now int64) {
	if end != c.reservation {
		c.reservation, c.seenAt = end, c.readAt
	}
	c.left = 0
	if end > now && end-now <= maxReservation.Microseconds() {
		allowed := maxReservation - c.readAt.Sub(c.seenAt)
		c.left = max(min(time.Duration(end-now)*time.Microsecond, allowed), 0)
	}
}

// mustYield reports whether another request had reserved the row at the last read.
func (c *contention) mustYield() bool { return c.left > 0 && c.reservation != c.own }

// hasReservation reports whether the row had the request's own reservation at the last read, expired or not.
func (c *contention) hasReservation() bool { return c.own != 0 && c.reservation == c.own }

func (c *contention) shouldReserve() bool {
	keepsLosing := c.versions >= maxVersions || c.faster >= maxFasterVersions
	return keepsLosing && c.left == 0
}

// length returns for how long to reserve the row. Up to four round trips follow: the row is read, heartbeats are read and
// written, and the row is written. With reads that were 20 ms apart, that is 180 ms.
func (c *contention) length() time.Duration { return min(minReservation+4*c.interval, maxReservation) }

// pause returns the least delay before the next attempt at a request that must yield.
func (c *contention) pause() time.Duration { return c.left / reservationPolls }

// isResult reports whether the row is a stored result. Statements know those by the beginning of the column state.
func (r *record) isResult() bool {
	return r.Kind == driver.Once && len(r.Holds) > 0 && r.Holds[0].IsKept()
}

// honorReservation decides whether and how a row with a reservation is written. All requests for it have been applied.
//
// Urgent requests would lose a lease or a position by yielding. They write, and leave the reservation in the row.
func honorReservation(rec *record, requests []*request) {
	own, ended, urgent := false, false, true
	for _, r := range requests {
		own = own || r.contention.hasReservation()
		ended = ended || r.contention.left == 0
		urgent = urgent && r.urgent
	}
	switch {
	case own:
		rec.reservation = 0
		rec.Changed = true // Even a refusal removes it.
	case ended:
		rec.reservation = 0
	case rec.Changed && !urgent:
		rec.Changed = false
		setResults(requests, lostRace)
	}
}

// honorReservations calls [honorReservation] for the rows that have one.
func (s *step) honorReservations(snap *snapshot) {
	for _, rec := range snap.order {
		if rec.reservation == 0 {
			continue
		}
		var applied []*request
		for _, r := range s.requests {
			if r.name == rec.Name && !r.readOnly && r.result.err == nil {
				applied = append(applied, r)
			}
		}
		honorReservation(rec, applied)
	}
}

// reserve reserves the row of the step, unless it has a reservation. A write removes one that has ended.
func (s *step) reserve(ctx context.Context) error {
	first := s.requests[0]
	length := first.contention.length().Microseconds()
	end, current, err := s.conn.dialect.reserve(ctx, s.conn, keyOf(first.name), newRevision(), length)
	s.returned = current
	for _, r := range s.requests {
		r.contention.own = end
	}
	return err
}

func (p *postgres) reserve(ctx context.Context, c *conn, args ...any) (int64, *snapshot, error) {
	written, current, err := p.writeAndRead(ctx, c, "reserve", args...)
	if !written.has(0) {
		return 0, current, err
	}
	return current.order[0].reservation, current, nil
}

func (mysql) reserve(ctx context.Context, c *conn, args ...any) (int64, *snapshot, error) {
	end, err := reportedTime(c.exec(ctx, "reserve", args...))
	return end, nil, err
}
