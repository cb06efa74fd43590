package sqllock

import "time"

// This file decides when a request reserves its row, and for how long it waits for the reservation of another. It does no
// I/O. busy_reservation.go says what a reservation is.

const (
	// A request reserves its row after it has read maxVersions versions of it. That number is high, because among equally
	// distant writers each has the same chance, and a compare-and-swap is cheaper than a reservation.
	maxVersions = 12

	// A request has no such chance against a faster writer, so maxFasterVersions of its versions in a row suffice. Fewer
	// would prove nothing: an equally distant writer also looks faster when it writes without a read.
	maxFasterVersions = 3

	// The reservation of a process that dies or pauses delays the others for a time within these bounds.
	minReservation, maxReservation = 100 * time.Millisecond, time.Second

	// A request that waits for a reservation reads the row again after this fraction of the time that is left.
	reservationPolls = 64

	// justWritten is the age, besides a round trip, up to which a row counts as busy at its first read.
	justWritten = 250 * time.Millisecond
)

// serverTime is a time on the server's clock, in microseconds since 1970. A time.Time is always on the client's clock.
type serverTime int64

// sub returns t-u.
func (t serverTime) sub(u serverTime) time.Duration { return time.Duration(t-u) * time.Microsecond }

// add returns t+d.
func (t serverTime) add(d time.Duration) serverTime { return t + serverTime(d.Microseconds()) }

// contention is what a request has learned from reading its row.
//
// For example, a request with a round trip of 20 ms reads three versions that are 2, 9 and 4 ms old. Its own write would
// be at least 20 ms old by then, so they are from a faster writer, and the request reserves the row.
type contention struct {
	versions       int  // how many versions it has read
	fasterVersions int  // how many of the last ones in a row are from a faster writer
	rowIsBusy      bool // others write the row, so whoever has it locked is most likely only committing

	// The last read.
	rev      int64
	readAt   time.Time
	interval time.Duration // since the read before: at least a round trip

	own  serverTime // the end of the request's last reservation; 0: it has made none
	seen seenReservation
}

// observe records a read of the row at the time now.
func (c *contention) observe(rec *record, now serverTime, roundTrip time.Duration) {
	isFirstRead, isNewVersion := c.readAt.IsZero(), rec.rev != c.rev
	age := now.sub(serverTime(rec.changedAt)) // It is negative if the server's clock was set back.
	youngerThan := func(d time.Duration) bool { return age >= 0 && age < d }

	if isNewVersion { // A row that stays locked has only one version.
		// A compare-and-swap stores the time of its read, so a version is at least as old as its writer's round trip.
		c.countVersion(youngerThan(roundTrip))
	}
	if rec.isResult() { // The statement would refuse to reserve it.
		c.versions, c.fasterVersions = 0, 0
	}
	hasChanged := isNewVersion && !isFirstRead
	c.rowIsBusy = hasChanged || youngerThan(justWritten+roundTrip)

	if !isFirstRead {
		c.interval = time.Since(c.readAt)
	}
	c.rev, c.readAt = rec.rev, time.Now()
	c.seen.observe(rec.reservation, now)
}

func (c *contention) countVersion(fromFasterWriter bool) {
	c.versions++
	if fromFasterWriter {
		c.fasterVersions++
	} else {
		c.fasterVersions = 0
	}
}

// letOthersReserveFirst follows each read of a newcomer. All requests that wait for a reservation go on counting, and
// would compete for the next one. A newcomer halves its counts, so that a release gets there first: until that is
// written, the newcomer may have nothing to acquire.
func (c *contention) letOthersReserveFirst() {
	if c.reservedByOther() {
		c.versions /= 2
		c.fasterVersions /= 2
	}
}

// reservedByOther reports whether the reservation of another request was in force at the last read.
func (c *contention) reservedByOther() bool { return c.seen.inForce() && c.seen.end != c.own }

// hasReservation reports whether the row had the request's own reservation at the last read, in force or not.
func (c *contention) hasReservation() bool { return c.own != 0 && c.seen.end == c.own }

// shouldReserve reports whether the next attempt should begin with a reservation.
func (c *contention) shouldReserve() bool {
	keepsLosing := c.versions >= maxVersions || c.fasterVersions >= maxFasterVersions
	return keepsLosing && !c.seen.inForce()
}

// reservationLength returns for how long to reserve the row. Up to four round trips follow: the row is read, heartbeats are
// read and written, and the row is written. With reads that were 20 ms apart, the result is 100 + 4 × 20 = 180 ms.
func (c *contention) reservationLength() time.Duration {
	return min(minReservation+4*c.interval, maxReservation)
}

// pollDelay returns the least delay before the next attempt, if the row is [contention.reservedByOther].
func (c *contention) pollDelay() time.Duration { return c.seen.left / reservationPolls }

// seenReservation is the reservation that a row had at its last read.
type seenReservation struct {
	end       serverTime // 0: the row had none
	firstRead time.Time  // the first read that has shown this one
	left      time.Duration
}

func (r *seenReservation) inForce() bool { return r.left > 0 }

// observe records a read at the time now. Whatever the server's clock does, one reservation is in force for at most
// maxReservation on the client's clock.
func (r *seenReservation) observe(end, now serverTime) {
	if end != r.end {
		r.end, r.firstRead = end, time.Now()
	}
	hasEnded := end <= now
	isTooLong := end > now.add(maxReservation) // It is damaged, or the server's clock was set back.
	if hasEnded || isTooLong {
		r.left = 0
		return
	}
	allowed := max(maxReservation-time.Since(r.firstRead), 0)
	r.left = min(end.sub(now), allowed)
}
