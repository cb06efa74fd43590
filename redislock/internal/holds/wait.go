package holds

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// The intervals of a waiter that is in a queue, but receives no messages.
	minPoll, maxPoll = 100 * time.Millisecond, 500 * time.Millisecond

	// The intervals in a layout without a queue, whose other clients publish nothing.
	minUnqueuedPoll, maxUnqueuedPoll = 10 * time.Millisecond, 250 * time.Millisecond

	// A waiter that polls keeps the lock idle until its next attempt. Unless it keeps its order, others may overtake it
	// until it has waited for this long.
	starving = time.Second
)

// wait follows an attempt that was refused and has queued the waiter. If the waiter was not subscribed, it may have
// missed a release. So wait subscribes and makes a second attempt. It returns the result of Try.
func (w *waiter) wait(ctx context.Context, span int, refusal error) (driver.Grant, error) {
	how := w.driver.layout.Waiting(&w.req)
	w.queued = how.Alive > 0
	w.startListening(how)

	var g driver.Grant
	err := refusal
	if !w.subscribed {
		w.subscribed = w.driver.server.Await(ctx, append(how.Channels, Channel(w.req.ID))...)
		if w.subscribed {
			g, err = w.attemptAgain(ctx, span, refusal)
		}
	}
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		w.scheduleRetry(held, how)
	}
	return g, err
}

// attemptAgain makes the second attempt of a Try, whose first one ended with refusal.
func (w *waiter) attemptAgain(ctx context.Context, span int, refusal error) (driver.Grant, error) {
	g, err := w.attempt(ctx, span)
	if w.queued && driverkit.IsAny(err, driver.ErrNotDone, driver.ErrMismatch) {
		// After these errors the client may never call Leave, although the first attempt has queued the waiter. So the
		// first result stands, and the waiter polls, since it may have missed a release.
		w.subscribed = false
		return g, refusal
	}
	return g, err
}

// startListening subscribes to whatever notifies the waiter, without waiting for the server.
func (w *waiter) startListening(how Waiting) {
	d, id := w.driver, w.req.ID
	if w.since == 0 {
		w.since = driver.Now()
		d.server.AddWaiters(1)
	}
	d.dispatcher.subscribe(id)
	if w.stop == nil && how.Channels != nil {
		w.subscribed = false
		w.stop = d.server.Listen(func(message string) {
			if message != "" && (how.Ignores == nil || !how.Ignores(message)) {
				d.dispatcher.notifyLater(id, 0)
			}
		}, how.Sharded, how.Channels...)
	}
	w.subscribed = w.subscribed && d.server.Live(how.Channels...)
}

// stopListening ends all notifications of the waiter.
func (w *waiter) stopListening() {
	if w.req.Wait {
		w.driver.dispatcher.removeWaiter(w.req.ID)
	}
	if w.since != 0 {
		w.since = 0
		w.driver.server.AddWaiters(-1)
	}
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// scheduleRetry sets e.Again: when the waiter tries again without being notified.
func (w *waiter) scheduleRetry(e *driver.HeldError, how Waiting) {
	var again time.Duration
	switch {
	case how.Alive == 0:
		again = w.nextPoll(minUnqueuedPoll, maxUnqueuedPoll)
	case !w.subscribed || w.driver.server.PubSubErr() != nil:
		again = w.nextPoll(minPoll, maxPoll)
	default: // It is notified, and only has to stay alive in the queue.
		again = how.Alive / 3
	}
	if e.Again == 0 || again < e.Again {
		e.Again = again
	}
	if e.Remaining > 0 && e.Remaining < e.Again { // An expiry notifies nobody.
		e.Again = e.Remaining + time.Millisecond
	}
}

// nextPoll returns the delay before the next poll, which grows from first to limit.
func (w *waiter) nextPoll(first, limit time.Duration) time.Duration {
	most := task.Backoff(first, limit, w.polls)
	w.polls++
	return most/2 + rand.N(most/2)
}

// describe returns what the queue must know of the waiter.
func (w *waiter) describe(span int) Attempt {
	a := Attempt{Span: span}
	if !w.req.Wait {
		return a
	}
	const step = 20 * time.Millisecond // Only requests with equal arguments are merged, so the grace period is rounded.
	a.Grace = min((2 * w.driver.server.RTT()).Round(step), 2*time.Second)
	if w.driver.server.PubSubErr() != nil {
		ordered := w.req.Kind == driver.Fair || w.req.Kind == driver.Leader
		starved := w.since != 0 && driver.Now().Sub(w.since) > starving
		a.Polls = ordered || starved
	} else {
		a.Polls = !w.subscribed
	}
	if a.Polls {
		a.Grace += maxPoll + 100*time.Millisecond
	}
	return a
}
