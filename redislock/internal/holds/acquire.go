package holds

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

const (
	maxPoll = 500 * time.Millisecond // between the attempts of a waiter in a queue that receives no messages

	// A waiter that polls keeps the lock idle until its next attempt. Unless it keeps its order, others may overtake it
	// until it has waited for this long.
	starving = time.Second
)

// waiter is a driver.Place. Calls on it never overlap.
type waiter struct {
	d *Driver
	r driver.Request

	since   driver.Instant // of its first refusal
	queued  bool           // it may be in the queue
	pending bool           // a request may be in flight, or may have been granted
	left    bool
	polls   int
	stop    func() // stops listening to the channels of the name; nil: it does not listen
}

// Enter makes a place. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := cmp.Or(d.s.Life.Ready(ctx), r.Check(), d.layout.Check(r.Hold)); err != nil {
		return nil, err
	}
	r.Value, r.TTL = bytes.Clone(r.Value), d.layout.TTL(&r.Hold)
	return &waiter{d: d, r: r}, nil
}

// Try makes one attempt. A waiter is in the queue before it listens, and tries once more when it listens, so that no
// release falls between.
func (w *waiter) Try(ctx context.Context, span int) (driver.Grant, error) {
	switch {
	case w.left:
		return driver.Grant{}, task.ErrLeft
	case span < 1:
		return driver.Grant{}, server.Invalid("a grant has at least one token, not %d", span)
	}
	d, id, live := w.d, w.r.ID, true
	if w.r.Wait {
		live = d.dispatcher.addWaiter(id, w.r.Notify)
	}
	g, err := w.attempt(ctx, span, live)
	if w.r.Wait && errors.Is(err, driver.ErrHeld) {
		how := d.layout.Waiting(&w.r)
		if w.queued = how.Alive > 0; w.since == 0 {
			w.since = driver.Now()
			d.s.AddWaiters(1)
		}
		d.dispatcher.subscribe(id)
		if w.stop == nil && how.Channels != nil {
			live = false
			w.stop = d.s.Listen(func(message string) {
				if message != "" {
					d.dispatcher.notifyLater(id, 0)
				}
			}, how.Sharded, how.Channels...)
		}
		if live = live && d.s.Live(how.Channels...); !live && d.s.Await(ctx, append(how.Channels, Channel(id))...) {
			refusal := err
			live = true
			g, err = w.attempt(ctx, span, live)
			if w.queued && task.IsAny(err, driver.ErrNotDone, driver.ErrMismatch) { // after those, no Leave may follow
				live, err = false, refusal
			}
		}
		if held, ok := errors.AsType[*driver.HeldError](err); ok {
			w.scheduleRetry(held, how.Alive, live && d.s.PubSubErr() == nil)
			return g, err
		}
	}
	if err == nil || !w.queued && !w.pending { // there will be no Leave
		w.stopListening()
	}
	return g, err
}

// scheduleRetry sets when the waiter tries again without being notified.
func (w *waiter) scheduleRetry(e *driver.HeldError, alive time.Duration, notified bool) {
	again, first, last := alive/3, 100*time.Millisecond, maxPoll
	if alive == 0 { // other clients of such a layout publish nothing
		notified, first, last = false, 10*time.Millisecond, 250*time.Millisecond
	}
	if !notified {
		most := task.Backoff(first, last, w.polls)
		again = most/2 + rand.N(most/2)
		w.polls++
	}
	if e.Again = min(cmp.Or(e.Again, again), again); e.Remaining > 0 && e.Remaining < e.Again {
		e.Again = e.Remaining + time.Millisecond
	}
}

// describe returns what the queue must know of the waiter. live says that its subscription is.
func (w *waiter) describe(span int, live bool) Attempt {
	const step = 20 * time.Millisecond // only requests with equal arguments are merged
	a := Attempt{Span: span}
	if !w.r.Wait {
		return a
	}
	a.Grace = min((2 * w.d.s.RTT()).Round(step), 2*time.Second)
	if w.d.s.PubSubErr() != nil {
		ordered := w.r.Kind == driver.Fair || w.r.Kind == driver.Leader
		a.Polls = ordered || w.since != 0 && driver.Now().Sub(w.since) > starving
	} else {
		a.Polls = !live
	}
	if a.Polls {
		a.Grace += maxPoll + 100*time.Millisecond
	}
	return a
}

// attempt sends one request.
func (w *waiter) attempt(ctx context.Context, span int, live bool) (driver.Grant, error) {
	d, r := w.d, &w.r
	span, queue := d.layout.Span(r, span)
	if queue != "" { // others may want it before its grant has arrived
		d.dispatcher.addHold(r, hold{queue: queue, unconfirmed: true})
	}
	request := d.layout.Acquire(r, w.describe(span, live))
	request.Timeout, request.Replicate = r.TTL, true
	wasPending := w.pending
	w.pending = true
	g := driver.Grant{Sent: driver.Now(), TTL: r.TTL, Span: span}
	response, err := d.s.Do(ctx, request)
	// A script that fails for good, at a missing privilege for one, may have been stopped halfway.
	halfway := isFinal(err) && !errors.Is(err, driver.ErrNotDone)
	if unconfirmed, _ := errors.AsType[*server.ReplicationError](err); err == nil || unconfirmed != nil {
		err = w.decode(ctx, request.Keys[0], response.Reply, &g)
		if err == nil && unconfirmed != nil {
			err = w.rollBack(ctx, g.Token, unconfirmed)
		}
	}
	switch {
	case err == nil:
		d.dispatcher.addHold(r, hold{queue: queue, resent: response.Resent || wasPending})
		return g, nil
	case queue != "":
		d.dispatcher.removeHold(r.ID)
	}
	if driver.Certain(err) {
		w.pending = wasPending || response.Resent || halfway
	}
	switch waits := r.Wait && errors.Is(err, driver.ErrHeld); { // otherwise the client may never call Leave
	case isFinal(err) && w.pending:
		w.cleanUp(ctx)
		w.stopListening()
	case driver.Certain(err) && !waits && (response.Resent || r.Wait && w.pending && !w.queued):
		if failed := w.cleanUp(ctx); failed != nil {
			err = outcome.Unknown(fmt.Errorf("redis: a request that was sent twice may still arrive: %w", failed))
		}
	}
	return driver.Grant{}, err
}

// rollBack releases a hold that too few replicas have confirmed.
func (w *waiter) rollBack(ctx context.Context, token int64, why *server.ReplicationError) error {
	h := w.r.Hold
	h.Token = token
	if _, _, err := w.d.release(ctx, Release{Hold: h, Leave: true}); err != nil {
		return outcome.Unknown(fmt.Errorf("%w; it could not be released: %w", why, err))
	}
	w.queued = false
	if class := server.PermanentClass(why.Refusal); class != nil {
		return fmt.Errorf("%w (%w)", why, class)
	}
	return outcome.NotApplied(why)
}

// decode decodes the reply to an acquisition: a token, or an array that begins with a word.
func (w *waiter) decode(ctx context.Context, key string, reply wire.Reply, g *driver.Grant) error {
	token := reply.String()
	switch what := reply.At(0).String(); what {
	case "again", "new":
		if what == "again" {
			g.Span = 1 // how many it reserved at first is not known
		}
		if token = reply.At(1).String(); w.r.Kind == driver.Permits {
			g.Limit = int(reply.At(2).Int())
		}
	case "held":
		e := &driver.HeldError{Remaining: Remaining(reply.At(1).Int()), Ahead: int(reply.At(3).Int()),
			Again: time.Duration(reply.At(2).Int()) * time.Millisecond}
		if owner, ok := reply.At(4).Value.(string); ok {
			e.By = w.d.layout.Holder(ctx, &w.r, owner, reply.At(5).String())
			e.By.Remaining = e.Remaining
			if value := reply.At(6).String(); value != "" {
				e.By.Value = []byte(value)
			}
		}
		return e
	case "done":
		w.queued = false
		return &driver.DoneError{Value: []byte(reply.At(2).String()),
			Remaining: time.Duration(reply.At(1).Int()) * time.Millisecond}
	case "mismatch":
		have := reply.At(1).String()
		e := &driver.MismatchError{Have: driver.KindOf(have), Want: w.r.Kind, HaveLimit: int(reply.At(2).Int())}
		if other, ok := strings.CutPrefix(have, "type:"); ok {
			return fmt.Errorf("redis key %q belongs to something else (a %s that is no lock of this layout): %w",
				key, other, e)
		}
		return e
	case "barred": // The same request would fail again. Only after an unknown outcome does the client use a new ID.
		return outcome.Unknown(errors.New("redis: this hold was abandoned before its request arrived"))
	}
	var err error
	if g.Token, err = strconv.ParseInt(token, 10, 64); err != nil {
		return outcome.Unknown(fmt.Errorf("redis: an unknown reply %q", token))
	}
	return nil
}

// Remaining converts a reply of PTTL. In its last millisecond a key has 0 left, which would mean that it is not known.
func Remaining(left int64) time.Duration {
	switch left {
	case -2: // there is no key
		return 0
	case -1: // it never expires
		return -1
	}
	return time.Duration(max(left, 1)) * time.Millisecond
}

// Leave leaves the queue, and releases whatever a request without a response has acquired.
func (w *waiter) Leave(ctx context.Context) error {
	w.stopListening()
	w.left = true
	return w.cleanUp(ctx)
}

// cleanUp removes whatever the waiter has in Redis, and bars a request of it that is still in flight.
func (w *waiter) cleanUp(ctx context.Context) error {
	r := Release{Hold: w.r.Hold, Leave: true}
	if r.Token = 0; w.pending {
		r.Bar = w.r.TTL + server.Late
	} else if !w.queued {
		return nil
	}
	_, _, err := w.d.release(ctx, r)
	if err == nil {
		w.queued, w.pending = false, false
	}
	return err
}

// stopListening ends all notifications of the waiter.
func (w *waiter) stopListening() {
	if w.r.Wait {
		w.d.dispatcher.removeWaiter(w.r.ID)
	}
	if w.since != 0 {
		w.since = 0
		w.d.s.AddWaiters(-1)
	}
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}
