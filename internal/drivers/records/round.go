package records

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
)

// errNextRound is the result of a round that has neither decided nor applied its request. The next round reads the
// record again. It never leaves Driver.do.
var errNextRound = errors.New("the request needs another round")

// errContended ends a request that has lost its time to other processes, and has none for another round.
var errContended = fmt.Errorf("%w: use more names, or a backend for high contention (%w)", driverkit.ErrContended,
	driver.ErrNotDone)

// maxConflictDoublings limits the backoff after a conflict, which begins at half of a round.
const maxConflictDoublings = 5

// execution is what a request carries from one round to the next.
type execution struct {
	driver *Driver
	entry  *entry
	req    *request
	access *access

	interrupt context.CancelCauseFunc // ends the request

	started   int64     // the local time of the first round
	lastSent  *change   // the last write; it was rejected, or the request would have ended
	previous  *snapshot // the last read on which it would have written
	rounds    int       // that have ended
	conflicts int
	overtaken bool // the record has changed between two of its reads

	// Of the current round.
	began  int64 // the local time
	cached bool  // it is based on a cached version, and not on a read
}

// round reads the record, unless it has a cached version, applies the request and writes the record. It returns the
// result of the request, or errNextRound.
func (x *execution) round(ctx context.Context) error {
	x.began = localNow()
	x.entry.round.Store(&activeRound{x.began, x.interrupt})

	// Read.
	s, err := x.load(ctx)
	if x.entry.throttles.note(x.req, err) {
		return errNextRound
	}
	if err != nil {
		return x.driver.notApplied(ctx, err)
	}
	if x.showsLastWrite(s) {
		return x.req.finish(x.entry, s, x.lastSent.result)
	}
	if x.req.acquires && x.driver.view(s, "").isBeingDeleted() {
		return x.pause(ctx, task.Jitter(deletePoll))
	}

	// Apply.
	c, err := x.driver.plan(x.entry, s, x.req)
	if c.data == nil && x.cached {
		return errNextRound // Without a write, nothing would confirm that the cached version is the current one.
	}
	if err != nil {
		return err
	}
	if c.data == nil {
		return x.req.finish(x.entry, s, c.result)
	}

	// Write.
	if err := x.yieldToRenewals(ctx, c); err != nil {
		return err
	}
	if err := x.postponeRenewal(ctx, c); err != nil {
		return err
	}
	if err := x.endStreak(ctx, c); err != nil {
		return err
	}
	x.countStreak(c)
	return x.commit(ctx, c)
}

// load returns the version on which the round is based. Only the first round may use a cached one.
func (x *execution) load(ctx context.Context) (*snapshot, error) {
	cached := x.driver.usableSnapshot(x.entry, x.req)
	x.cached = x.rounds == 0 && cached != nil
	if x.cached {
		return cached, nil
	}
	return x.driver.read(ctx, x.entry)
}

// showsLastWrite reports whether s is what the request wrote last, although that write seemed to fail. A proxy has then
// repeated the write, and reported the conflict of the second copy. A create does not count: see errLateCreate.
func (x *execution) showsLastWrite(s *snapshot) bool {
	last := x.lastSent
	return last != nil && s.doc.Nonce == last.doc.Nonce && last.view.Version != ""
}

// yieldToRenewals returns nil if c may be written now. Otherwise the round ends with its result. It decides only who
// goes first, and never who holds the lock.
func (x *execution) yieldToRenewals(ctx context.Context, c *change) error {
	if err := x.leaveGap(ctx, c); err != nil {
		return err
	}

	if x.cached {
		if c.view.backlog(x.req) >= minBacklog || c.view.yieldsToOneHold(x.req) {
			return errNextRound // The backlog may be out of date.
		}
		return nil
	}

	if x.previous == nil && x.req.renews != nil {
		x.req.firstRead = c.view.snapshot
	}
	if x.previous != nil && x.previous.Version != c.view.Version {
		x.overtaken = true
	}
	if x.isTooLateToRenew(ctx) {
		return x.giveWay(c, errContended)
	}

	pause, err := c.view.yield(x.req, x.previous, x.elapsed())
	x.previous = c.view.snapshot
	if err != nil {
		return x.giveWay(c, err)
	}
	if pause > 0 && x.req.acquires && !hasTime(ctx, pause+3*x.elapsed()) {
		return x.giveWay(c, errContended)
	}
	if pause > 0 {
		return x.pause(ctx, pause)
	}
	return nil
}

// isTooLateToRenew reports whether other processes have left a renewal too little time for its write. If that were
// applied without a response, the record would show a whole TTL, and nobody would yield to a holder that has far less.
//
// The last write may have been unusually slow, so only the last third of the request's time is given up.
func (x *execution) isTooLateToRenew(ctx context.Context) bool {
	needed := min(2*x.entry.writeTook, duration(localNow()-x.started)/2)
	return x.req.renews != nil && (x.overtaken || x.conflicts > 0) && !hasTime(ctx, needed)
}

// commit writes c, and states the outcome.
func (x *execution) commit(ctx context.Context, c *change) error {
	x.lastSent = c
	written, err := x.driver.write(ctx, x.entry, x.req, c, x.began)
	throttled, _ := errors.AsType[*ThrottledError](err)
	switch {
	case err == nil:
		if x.req.renews != nil {
			x.entry.renewalInDoubt = false
		}
		return x.req.finish(x.entry, written, c.result)
	case throttled != nil && !throttled.Unknown:
		return errNextRound // It begins at the end of the pause.
	case errors.Is(err, ErrConflict):
		return x.backOff(ctx, c)
	case driverkit.IsAny(err, driver.ErrNotDone, driver.ErrDenied, driver.ErrInvalid):
		return err
	}

	// The write may have been applied, or may still be for as long as its version is the current one.
	x.req.unknown = append(x.req.unknown, c.view.Version)
	if x.req.renews != nil {
		x.entry.renewalInDoubt = true
	}
	return outcome.Unknown(fmt.Errorf("%s: the outcome of a write is unknown: %w",
		x.driver.opts.Backend, causeOr(ctx, err)))
}

// backOff follows the conflict of c. It waits for a few rounds, so that the processes spread out.
func (x *execution) backOff(ctx context.Context, c *change) error {
	if x.cached {
		return errNextRound // The cache was out of date, which shows no contention.
	}
	round := x.elapsed()
	backoff := task.Backoff(round/2, x.driver.opts.Poll, min(x.conflicts, maxConflictDoublings))
	// A release has little time, and it saves the record all further renewals of its hold.
	if x.req.releases || c.view.isUrgent(x.req) || c.isHandover(x.req) {
		backoff = min(round/8, x.driver.opts.Poll)
	}
	x.conflicts++
	pause := x.limitBackoff(c, task.Jitter(backoff))
	// The holder counts from the start of its last renewal, so its lease may end long before the record says. A renewal
	// that slept for the rest of its time could miss the last gap.
	if deadline, ok := ctx.Deadline(); ok && x.req.renews != nil {
		pause = min(pause, time.Until(deadline)/3)
	}
	// A timeout during the next round would be taken for a backend that does not respond.
	if x.req.acquires && x.conflicts > 1 && !hasTime(ctx, pause+2*round) {
		return x.giveWay(c, errContended)
	}
	return x.pause(ctx, pause)
}

// giveWay ends the request without c, because other processes need the record or the time is too short.
func (x *execution) giveWay(c *change, why error) error {
	return x.req.finish(x.entry, c.view.snapshot, fmt.Errorf("%s: %s: %w", x.driver.opts.Backend, x.entry.key, why))
}

// pause ends a round. It lets this process's renewals use the entry for d, and returns errNextRound unless ctx ends.
func (x *execution) pause(ctx context.Context, d time.Duration) error {
	x.entry.pauses.Add(1)
	resumed := x.access.pause(ctx, d)
	if !resumed {
		return x.driver.notApplied(ctx, nil)
	}
	return errNextRound
}

// elapsed returns how long the current round has taken.
func (x *execution) elapsed() time.Duration { return duration(localNow() - x.began) }

// hasTime reports whether ctx lasts for at least d.
func hasTime(ctx context.Context, d time.Duration) bool {
	deadline, ok := ctx.Deadline()
	return !ok || time.Until(deadline) >= d
}
