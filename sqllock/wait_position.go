package sqllock

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// This file estimates from a waiter's position how long it need not poll. Otherwise each of n waiters would poll at every
// handover, which makes n statements for a lease.

// queuePosition is what a Try that was refused has seen of its waiter.
type queuePosition struct {
	seen        time.Time
	ahead       int           // waiters; 0 unless the name is a mutex, which admits them one by one
	grace       time.Duration // as stored
	untilChange time.Duration // until a hold expires or its grace period begins, of which nobody notifies it
}

// positionOf describes the waiter at index i of the queue.
func (r *record) positionOf(i int, m state.Moment) queuePosition {
	w := r.Queue[i]
	p := queuePosition{seen: time.Now(), grace: time.Duration(w.Grace) * time.Microsecond, untilChange: r.untilExpiry(m)}
	if r.Kind == driver.Exclusive {
		p.ahead = i
	}
	if w.At != 0 {
		p.untilChange = min(p.untilChange, m.Left(w.At))
	}
	return p
}

// pause returns how long the waiter need not poll, now that there are so many ahead of it. That is two thirds of the time
// until it is the second, at the pace of the queue so far.
func (p *queuePosition) pause(ahead int) time.Duration {
	before := min(ahead, p.ahead) - 1
	if before <= 0 {
		return 0
	}
	pace := time.Since(p.seen) / time.Duration(max(p.ahead-ahead, 1))
	pace = min(max(pace, minPollInterval), maxPollInterval)
	return min(time.Duration(before)*pace*2/3, maxPollInterval)
}

// pauseOf returns how long this driver's waiters for a row need not poll.
func pauseOf(r *record, waiters []*subscriber) time.Duration {
	if len(waiters) != 1 {
		return 0
	}
	return waiters[0].position.Load().pause(r.Position(waiters[0].id))
}
