package pawl

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file extends the overload order to the backend's queue.
//
// Among many processes, each has about one waiter, so no local queue can pass over anybody. The backend serves the
// oldest waiter, whose deadline then cuts its work short. A client that has seen this happen keeps a reserve for the
// name: the time that a caller needs for its work. A contender that has less time left yields its position: see
// yieldLocked.
//
// A client cannot tell an overload from a long queue that serves everybody in time. So each lost position shrinks the
// reserve, until the client's callers are served again.

const (
	maxReserves    = 4096 // names; beyond that, an arbitrary one is forgotten
	reservePeriods = 64   // an unused reserve lasts for this many times its caller's timeout
)

// reserve is what a client knows about the work under an overloaded lock.
type reserve struct {
	time     time.Duration // a contender yields when it has this much left
	work     time.Duration // the longest recent lease; 0: unknown
	measured bool          // work includes a lease that was not cut short
	expires  driver.Instant
}

// measure updates the estimate of the work from l, which ends now. A lease that was cut short counts only until another
// has finished its work. It may have hung, and a reserve of its length would cost every position behind a steady queue.
func (r *reserve) measure(l *watchedLease, now driver.Instant) {
	finished := !l.cutShort(now)
	if r.measured && !finished {
		return
	}
	r.work = max(now.Sub(l.lease.acquired), r.work-r.work/8)
	r.measured = finished
}

// extend keeps r for the callers that follow one with the given timeout.
func (r *reserve) extend(timeout time.Duration, now driver.Instant) {
	r.expires = now.Add(reservePeriods * min(timeout, forever/reservePeriods))
}

// shrink moves the reserve halfway to what the work needs, with a margin. The estimate of the work falls too, slowly: if
// it is too high, no lease will come to correct it.
func (r *reserve) shrink() {
	r.work -= r.work / 32
	needed := r.work + r.work/2
	r.time = min(r.time, (r.time+needed)/2)
}

// reserves has the reserves of a client. They outlast the local queues, and are guarded by core.mu.
type reserves map[queueKey]*reserve

// find returns the reserve of a name, or nil.
func (rs reserves) find(key queueKey, now driver.Instant) *reserve {
	r := rs[key]
	if r != nil && now >= r.expires {
		delete(rs, key)
		return nil
	}
	return r
}

func (rs reserves) add(key queueKey) *reserve {
	for other := range rs {
		if len(rs) < maxReserves {
			break
		}
		delete(rs, other)
	}
	rs[key] = &reserve{}
	return rs[key]
}

// observe learns from a lease that has ended. The first one that is cut short says nothing about the usual work: it may
// have hung.
func (rs reserves) observe(key queueKey, l *watchedLease, now driver.Instant) {
	r := rs.find(key, now)
	if r != nil {
		r.measure(l, now)
	}
	if !l.cutShort(now) {
		return
	}
	if r == nil {
		r = rs.add(key)
	}
	r.time = l.timeout() / 2
	r.extend(l.timeout(), now)
}

// onTimeout learns from w, whose deadline has passed. If waiters leave the backend's queue faster than it can hand the
// lock over, nobody gets a lease to learn from. The reserve is then a few round trips. It is random, since with equal
// reserves the first waiter would again be the next to leave.
func (rs reserves) onTimeout(w *waiter, now driver.Instant) {
	if w.ordered || w.refusal.handoversAhead() < w.timeout() {
		return
	}
	r := rs.find(w.q.key, now)
	if r == nil {
		r = rs.add(w.q.key)
	}
	r.time = max(r.time, task.Jitter(handoverRoundTrips*w.refusal.took))
	r.extend(w.timeout(), now)
}

// yieldTime returns when w, which has just arrived, yields its position, or 0. It never does before it is late.
func (rs reserves) yieldTime(w *waiter) driver.Instant {
	if w.ordered || w.urgency.deadline == 0 {
		return 0
	}
	r := rs.find(w.q.key, w.since)
	if r == nil {
		return 0
	}
	return w.urgency.deadline.Add(-min(r.time, w.timeout()/2))
}

// onLostPosition records that w has gone to the end of the backend's queue.
func (rs reserves) onLostPosition(w *waiter, now driver.Instant) {
	if r := rs.find(w.q.key, now); r != nil {
		r.shrink()
		r.extend(w.timeout(), now)
	}
}
