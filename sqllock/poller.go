package sqllock

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file finds changes by reading. Without notifications that is how waiters learn of a release. With them it runs
// less often, for what notifies nobody, such as an expiry.

const (
	// Without notifications the poll interval starts small after a change, because contended names change often, and
	// grows while nothing happens.
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 100 * time.Millisecond

	// idlePollInterval applies with notifications, to find dead processes and lost notifications.
	idlePollInterval = time.Second

	// minExpiryDelay limits how often expiring holds cause a poll.
	minExpiryDelay = 20 * time.Millisecond
)

// poller reads all names that are waited for or watched, with one statement, and signals the waiters and watches.
type poller struct {
	d      *Driver
	worker worker
	active atomic.Bool // something has happened since the last round

	// Used only by the worker.
	listening    listenerUse
	previous     map[string]string // a summary of each row at the last poll
	changedAt    time.Time         // when a poll last found a change
	heartbeatsAt time.Time         // when heartbeats were last read
}

func (p *poller) pollNow() {
	p.active.Store(true)
	p.worker.runWithin(0)
}

func (p *poller) exit() { p.d.listener.release(&p.listening) }

// round polls once, and returns when to poll again.
func (p *poller) round() time.Duration {
	waiters, watches := p.d.subscribers.polled()
	if len(waiters) == 0 && len(watches) == 0 {
		p.previous = nil
		return never
	}
	if len(waiters) > 0 {
		p.d.listener.retain(&p.listening)
	}
	byName := make(map[string][]*subscriber)
	for _, w := range watches {
		byName[w.name] = nil
	}
	for _, s := range waiters {
		byName[s.name] = append(byName[s.name], s)
	}
	heartbeats := time.Since(p.heartbeatsAt) >= idlePollInterval
	read := p.d.read
	if heartbeats {
		read = p.d.readWithHeartbeats
	}
	sent := time.Now()
	snap, err := read(p.d.life, "poll", slices.Collect(maps.Keys(byName)))
	if errors.Is(err, driver.ErrDenied) { // Each poll may cost a login.
		return task.Jitter(idlePollInterval)
	}
	if err != nil {
		return task.Jitter(maxPollInterval)
	}
	if heartbeats {
		p.heartbeatsAt = time.Now()
	}
	next := min(task.Jitter(idlePollInterval), p.d.heartbeat.ttl()/4)
	summaries := make(map[string]string, len(byName))
	for name, waiters := range byName {
		r := snap.record(name)
		r.Purge(snap.Now)
		summaries[name] = r.holdIDs() + strconv.Itoa(len(r.Queue))
		hadDeadWaiters := r.RemoveDeadWaiters(snap.isAlive)
		if hadDeadWaiters {
			p.d.removeDeadWaiters(name, snap)
		}
		next = min(next, signalWaiters(r, snap, waiters))
	}
	for _, w := range watches {
		w.update(snap.record(w.name))
	}
	active := p.active.Swap(false)
	if active || !maps.Equal(summaries, p.previous) {
		p.previous = summaries
		p.changedAt = time.Now()
	}
	if len(watches) > 0 || !p.d.listener.isLive() {
		// The interval counts from request to request. Otherwise latency would lengthen it, and with it each handover.
		interval := min(time.Since(p.changedAt)/8, maxPollInterval-minPollInterval) - time.Since(sent)
		next = min(next, max(interval, minPollInterval)+rand.N(minPollInterval))
	}
	return next
}

// signalWaiters signals those of a row's waiters that should retry, and returns the time until that may change.
func signalWaiters(r *record, snap *snapshot, waiters []*subscriber) time.Duration {
	next := never
	if r.err != nil {
		return next // Their fallback timers find it. A signal at each poll would make them spin.
	}
	starts := graceStarts(r, snap.Now)
	for _, h := range r.Holds {
		next = min(next, max(snap.Left(h.Until), minExpiryDelay))
	}
	for _, s := range waiters {
		switch start, queued := starts[s.id]; {
		case !queued: // Its grace period has ended, or the row was deleted.
			s.Send(driver.Changed)
		case start > snap.Now:
			next = min(next, snap.Left(start))
		case start != 0:
			s.notifyOnce(start)
		}
	}
	return next
}

// graceStarts returns when the grace period of each waiter begins, or 0 if that is not known yet, as the next step on
// the row will find it.
func graceStarts(r *record, now int64) map[string]int64 {
	r.RemoveLateWaiters(now)
	r.Advance(now)
	starts := make(map[string]int64, len(r.Queue))
	for _, w := range r.Queue {
		starts[w.ID] = w.At
	}
	return starts
}
