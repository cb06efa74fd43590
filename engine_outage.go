package pawl

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file decides how long to retry while the backend fails. The waiters of a name share one outage, and each has its
// own backoff and retry period. Election.Run and Schedule.Run retry beyond that, with a retry.Loop.

const (
	tryRetryPeriod = 500 * time.Millisecond // how long a TryLock retries failed requests
	maxTryBackoff  = tryRetryPeriod / 4     // while a TryLock waits, so that its period has several requests
)

// outage is a period in which the requests for a name fail.
type outage struct {
	since     driver.Instant
	err       error // the most recent one
	throttled bool  // the backend works but is busy, so a TryLock retries for all of its time

	resumes driver.Instant // the backend holds grants back until then, which does not count as a failure; 0: it has not
}

// record adds a failed request to o.
func (o *outage) record(err error) {
	if _, ok := errors.AsType[throttledError](err); ok || errors.Is(err, driverkit.ErrContended) {
		o.throttled = true
	}
	if e, ok := errors.AsType[*driverkit.HoldBackError](err); ok {
		o.resumes = e.Until
	}
	if errors.Is(err, errCleanupPending) { // the earlier error says more
		o.err = lockerr.WithReason(o.err, err)
	} else {
		o.err = lockerr.WithReason(err, o.err)
	}
}

// throttledError is the error of a request that the backend has told to wait, such as an HTTP 429.
type throttledError interface {
	error
	RetryDelay() time.Duration
}

// retryState is the backoff of one waiter. It is zero while the backend works.
type retryState struct {
	failures int            // consecutive failed requests
	deadline driver.Instant // when the waiter stops retrying
}

func (r *retryState) reset() { *r = retryState{} }

// backOff counts a failure, and returns the delay before the next request. left is the rest of the retry period.
func (r *retryState) backOff(now driver.Instant, left time.Duration) time.Duration {
	delay := task.Jitter(task.Backoff(retry.MinBackoff, min(retry.MaxBackoff, left), r.failures))
	r.failures++
	r.deadline = now.Add(left)
	return delay
}

// measureOutageLocked reports the outcome of an attempt to c.downtime. A hold-back is a response, since late records are
// stored during it.
func (c *core) measureOutageLocked(w *waiter, result attemptResult, err error) {
	_, heldBack := errors.AsType[*driverkit.HoldBackError](err)
	switch {
	case result.failed() && !heldBack:
		c.downtime.OnFailure(w.sent)
	case w.target.kind == driver.Once && w.queue.outage != nil: // Other shards may have responded meanwhile.
		c.downtime.OnResponse(w.failingSince())
	default:
		c.downtime.OnResponse(w.sent)
	}
}

// endOfOutageDelay returns from when a Once with the given TTL may run after the last long outage.
func (c *core) endOfOutageDelay(ttl time.Duration) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.downtime.Time(ttl)
}

// onFailedLocked lets w retry after a backoff. Once the outage has lasted for the retry period of w, or of a waiter
// behind it, that waiter fails.
func (c *core) onFailedLocked(ctx context.Context, w *waiter, result attemptResult, err error) {
	q, now := w.queue, driver.Now()
	hasPosition := w.refusal.exists() && w.keepsPosition
	if !hasPosition {
		w.detachPendingLocked() // there is nothing to clean up
	}

	if ctx.Err() != nil && !w.abandoned { // the caller ended the request, so it shows no outage
		c.endWaitLocked(ctx, w)
		if _, unexplained := w.err.(*lockerr.Interrupted); unexplained {
			w.err = lockerr.WithReason(w.err, err)
		}
		return
	}

	if w.abandoned && errors.Is(err, context.Canceled) { // by abandonedTimeout
		err = errNoResponse
	}
	doubtful := ""
	if w.target.kind == driver.Once && w.refusal.exists() {
		doubtful = w.target.name
	}
	c.takeovers.OnFailure(doubtful)
	if w.pending == nil {
		w.refusal.forget() // it has lost its position, so the last response is out of date
	}

	if q.outage == nil {
		q.outage = &outage{since: w.sent, err: err}
	}
	q.outage.record(err)
	w.target.client.failures.OnOutage()
	if now.Sub(q.outage.since) >= longWait {
		w.target.client.failures.Report(q.outage.err)
	}

	e := lockerr.Wrap("lock", w.target.name, driverkit.Unavailable(q.outage.err))
	c.failQueuedLocked(q, now, e)

	if left := w.retryTimeLeft(now); left > 0 {
		w.delay = w.retries.backOff(now, left)
		if now < q.outage.resumes {
			w.delay = min(w.delay, q.outage.resumes.Sub(now))
		}
		if q.tries.head != nil {
			w.delay = min(w.delay, maxTryBackoff) // they wait for the next response
		}
		c.setStateLocked(w, sleeping)
		return
	}

	if result == unknown {
		freeBy := time.Now().Add(w.target.client.opts.TTL)
		e = &UnknownError{Op: "lock", Name: w.target.name, FreeBy: freeBy, Err: q.outage.err}
	}
	c.finishLocked(w, nil, e)
}

// failQueuedLocked ends the waiters of q that have no request, and no time left to retry. Their retry periods end in the
// order of their arrival, but their deadlines in any.
func (c *core) failQueuedLocked(q *localQueue, now driver.Instant, err error) {
	for _, list := range [...]*waitList{&q.locks, &q.tries} {
		var next *waiter
		for w := list.head; w != nil; w = next {
			next = w.next
			switch {
			case w.state != queued:
			case w.retryTimeLeft(now) <= 0:
				c.finishLocked(w, nil, err)
				w.wake()
			case now >= q.outage.resumes:
				next = nil
			}
		}
	}
}

// retryPeriod returns how long w retries in the current outage of its queue.
func (w *waiter) retryPeriod() time.Duration {
	switch {
	case !w.try:
		return w.target.client.opts.TTL
	case w.queue.outage.throttled:
		return min(w.target.client.opts.TTL, retry.TryTimeout)
	}
	return min(w.target.client.opts.TTL, tryRetryPeriod)
}

// retryTimeLeft returns what remains of w's retry period in the current outage.
func (w *waiter) retryTimeLeft(now driver.Instant) time.Duration {
	o := w.queue.outage
	if now < o.resumes && (w.try || w.deadline != 0 && w.deadline < o.resumes) {
		return 0
	}
	return w.retryPeriod() - now.Sub(w.failingSince())
}

// failingSince returns from when the current outage of its queue counts for w.
func (w *waiter) failingSince() driver.Instant {
	return max(w.queue.outage.since, w.queue.outage.resumes, w.since)
}

// requestTimeout bounds one request of w. It doubles after each failure, because the backend may be slow.
func (w *waiter) requestTimeout(now driver.Instant) time.Duration {
	d := w.target.client.opts.requestTimeout()
	if w.try {
		return min(d, retry.TryTimeout) // A second request would only add load. The cleanup continues in the background.
	}
	deadline := cmp.Or(w.retries.deadline, w.sent.Add(w.target.client.opts.TTL))
	return task.Backoff(d, max(deadline.Sub(now), 50*time.Millisecond), w.retries.failures)
}

// withFailureLog returns a copy of c that logs msg while the backend keeps failing its requests.
func (c *Client) withFailureLog(msg, name string) *Client {
	logging := *c
	logging.failures = &retry.Loop{Log: func(err error) { c.warnOfOutage(msg, name, err) }}
	return &logging
}

// warnOfOutage logs msg about the named job or election, unless the client has logged such a record recently. It may be
// called with core.mu held.
func (c *Client) warnOfOutage(msg, name string, err error) {
	log := &c.outages
	if driverkit.Permanent(err) { // It may go on for months, and must not hide an outage.
		log = &c.refusals
	}
	log.Add(name, func(count int) { c.warn(msg, "lock", name, "err", err, "jobs_and_elections", count) })
}
