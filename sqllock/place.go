package sqllock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// place is one acquisition. It is part of the row's queue once a Try with Wait has been refused.
type place struct {
	d          *Driver
	r          driver.Request
	subscriber *subscriber

	// Calls on one place never overlap, so these need no lock.
	left    bool // Leave was called
	stored  bool // the row may contain this place or its hold
	queued  bool
	unknown bool // a Try had an unknown outcome

	barrier int64 // see [step.acquire]; used only by steps, which never overlap for one name
}

const (
	// fallbackRetry is when a queued waiter retries in case it is never notified.
	fallbackRetry = time.Minute

	// recentlyActive is for how long after a write the waiters of a row are assumed to be alive by a new waiter.
	recentlyActive = time.Second

	// queueTimeout is for how long a waiter tries to get SQLite's write lock before it is refused without a position.
	queueTimeout = 500 * time.Millisecond
)

// Try makes one attempt. It retries lost races until ctx ends or the TTL has passed.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	g := driver.Grant{Sent: driver.Now(), TTL: state.Millis(p.r.TTL)}
	if p.left {
		return g, task.ErrLeft
	}
	if p.r.Wait {
		p.d.subscribers.addWaiter(p.subscriber) // Before the row shows it, so that no notification is missed.
	}
	var hold state.Hold
	var limit int
	var contended bool
	r := p.d.newRequest(p.r.Name, func(s *step, rec *record) (err error) {
		current := s.Step
		if p.r.Wait && rec.Kind == p.r.Kind.Family() && s.Now-rec.changedAt < recentlyActive.Microseconds() {
			current.Alive = func(string) bool { return true } // Saves a read. The poller removes dead waiters.
		}
		wasQueued := rec.Position(p.r.ID) >= 0
		hold, err = rec.Try(current, p.r, span, p.d.gracePeriod(p.r.Hold))
		s.handover = wasQueued && err == nil
		limit, contended = rec.Limit, len(rec.Queue) > 0
		s.queued = s.queued || rec.Position(p.r.ID) >= 0
		return err
	})
	if r.yields = !p.queued; !p.queued && !p.unknown {
		r.barrier = &p.barrier
	}
	if p.d.product.embedded {
		r.refuseFrom, r.nextRead = p.refuseFrom(), time.Now().Add(refusalDelay)
	}
	err := p.d.do(ctx, "acquire", p.r.TTL, r)
	if refusal, ok := errors.AsType[unwrittenRefusal](err); ok {
		return driver.Grant{}, p.refusedUnwritten(ctx, refusal.error)
	}
	held, refused := errors.AsType[*driver.HeldError](err)
	switch {
	case err == nil:
		p.stored = true
		p.d.granted(p.subscriber, g)
		if contended {
			p.subscriber.Send(driver.Wanted)
		}
		g.Token, g.Span, g.Limit = hold.Token, min(hold.Span(), max(span, 1)), limit
		return g, nil
	case !driver.Certain(err):
		p.stored, p.unknown = true, true
	case refused && p.r.Wait:
		if p.stored, p.queued = true, true; !ordered(p.r.Kind) {
			held.Again = fallbackRetry
		}
		p.d.waiterQueued(p.subscriber)
	default:
		p.d.subscribers.removeWaiter(p.subscriber) // Until the next Try.
	}
	return driver.Grant{}, err
}

// refuseFrom returns from when on a refusal is acceptable that has not queued the place.
func (p *place) refuseFrom() time.Time {
	switch {
	case !p.r.Wait:
		return time.Now()
	case ordered(p.r.Kind):
		return time.Now().Add(never)
	}
	return time.Now().Add(queueTimeout)
}

// refusedUnwritten returns the error for a refusal that has left the row as it was.
func (p *place) refusedUnwritten(ctx context.Context, refusal error) error {
	if !p.queued {
		p.d.subscribers.removeWaiter(p.subscriber) // Until the next Try.
	}
	held, ok := errors.AsType[*driver.HeldError](refusal)
	if !ok || !p.r.Wait {
		return refusal
	}
	callerLeaves := errors.Is(ctx.Err(), context.Canceled) || p.r.Deadline != 0 && p.r.Deadline.Until() <= 0
	if ordered(p.r.Kind) && !callerLeaves { // The client would take the refusal for a position in the queue.
		return p.d.failure("acquire", result{outcome: notApplied, err: errWriteLocked})
	}
	p.subscriber.Send(driver.Changed) // Nobody else will notify it. The next Try waits for the write lock again.
	return held
}

var errWriteLocked = fmt.Errorf("another connection keeps the database locked: %w", context.DeadlineExceeded)

// Leave removes the place from the queue, and releases what a Try of unknown outcome has acquired. A Try that is still
// in flight ends first, because the scheduler keeps the order of a name's requests.
func (p *place) Leave(ctx context.Context) error {
	p.left = true
	p.d.subscribers.stop(p.subscriber)
	if !p.stored {
		return nil
	}
	unknown := p.unknown
	err := p.d.do(ctx, "leave", p.r.TTL, p.d.newRequest(p.r.Name, func(s *step, rec *record) error {
		rec.Leave(s.Step, p.r.ID)
		if unknown { // A new revision stops a delayed compare-and-swap.
			rec.Changed, rec.SkipFlush = true, false
		}
		if unknown && p.barrier != 0 {
			// Last must change: a holder whose reserved tokens end at Last would lower it again with its release.
			rec.Last = max(rec.Last+1, p.barrier)
		}
		return nil
	}))
	p.stored = err != nil
	return err
}

func ordered(k driver.Kind) bool { return k == driver.Fair || k == driver.Leader }

// gracePeriod returns for how long a name is reserved for a notified waiter. A dead waiter delays the others that long.
func (d *Driver) gracePeriod(h driver.Hold) time.Duration {
	grace := d.product.grace
	if ordered(h.Kind) { // Order matters more than speed.
		grace = min(h.TTL, 3*time.Second)
	}
	return grace + 4*d.clock.roundTrip()
}
