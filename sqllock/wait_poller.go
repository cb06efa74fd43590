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
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/periodic"
)

// This file finds changes by reading. Without notifications that is how waiters learn of a release. With them it runs
// less often, for what notifies nobody, such as an expiry.

const (
	// Without notifications the poll interval starts small after a change, because contended names change often, and
	// grows while nothing happens.
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 100 * time.Millisecond

	// On MySQL a name is unused from its release until the first waiter polls. So that waiter polls more often while the
	// hold is younger than shortHold, unless its polls are expensive because they read many names.
	shortPollInterval = time.Millisecond
	shortHold         = 32 * time.Millisecond
	maxShortPollNames = 8

	// idlePollInterval applies with notifications, to find dead processes and lost notifications.
	idlePollInterval = time.Second

	// minExpiryDelay limits how often expiring holds cause a poll.
	minExpiryDelay = 20 * time.Millisecond
)

// poller reads all names that are waited for or watched, with one statement, and signals the waiters and watches.
// Each waiter has a time by which its row must be read, so a poll that was scheduled for it ends with its wait.
type poller struct {
	driver *Driver
	worker periodic.Worker
	active atomic.Bool // something has happened since the last round
	outage driverkit.OutageTimer

	// Used only by the worker.
	listening    listenerUse
	previous     map[string]string // a summary of each row at the last poll
	changedAt    time.Time         // when a poll last found a change
	heartbeatsAt time.Time         // when heartbeats were last read
}

// pollNow is for a change that may have been missed. It includes the waiters that are about to be queued, whose Try may
// have seen the row before that change.
func (p *poller) pollNow() {
	p.driver.subscribers.pollWithin(0, p.driver.subscribers.allWaiters()...)
	p.active.Store(true)
	p.worker.RunWithin(0)
}

// pollFor schedules a poll for the time at which the grace period of a waiter begins.
func (p *poller) pollFor(id string, delay time.Duration) {
	if s := p.driver.subscribers.recipient(id, driver.Changed); s != nil {
		p.driver.subscribers.pollWithin(delay, s)
		p.worker.RunWithin(delay)
	}
}

// add schedules the first poll for a waiter that has just seen its row. No change is missed: while the listener is live
// it receives them, and when it starts or fails it calls pollNow.
func (p *poller) add(s *subscriber) {
	position := s.position.Load()
	delay := min(position.untilChange, p.idleInterval())
	if !p.driver.listener.isLive() {
		delay = min(delay, max(position.pause(position.ahead), minPollInterval))
	}
	p.driver.subscribers.pollWithin(delay, s)
	p.active.Store(true)
	p.worker.RunWithin(0) // That round retains the listener.
}

func (p *poller) idleInterval() time.Duration {
	return min(task.Jitter(idlePollInterval), p.driver.heartbeat.ttl()/4)
}

func (p *poller) exit() { p.driver.listener.release(&p.listening) }

// round polls if that is due, and returns when to poll again.
func (p *poller) round() time.Duration {
	all := &p.driver.subscribers
	waiters, watches := all.polled()
	if len(waiters) == 0 && len(watches) == 0 {
		p.previous = nil
		p.outage.Stop()
		return never
	}

	if len(waiters) > 0 {
		p.driver.listener.retain(&p.listening)
	}
	if wait := all.untilPoll(waiters); wait > 0 && len(watches) == 0 {
		return wait
	}

	all.beginPoll(waiters)
	interval, err := p.poll(waiters, watches)
	if err != nil {
		interval = delayAfter(err)
		all.pollWithin(interval, waiters...)
		p.outage.Start(p.wakeWaiters)
	} else {
		p.outage.Stop()
	}

	if len(watches) > 0 {
		return min(interval, all.untilPoll(waiters))
	}
	return all.untilPoll(waiters)
}

// wakeWaiters makes the queued waiters try again, so that they learn of an outage.
func (p *poller) wakeWaiters() {
	waiters, _ := p.driver.subscribers.polled()
	for _, s := range waiters {
		s.Send(driver.Changed)
	}
}

// delayAfter returns when to poll again after an error.
func delayAfter(err error) time.Duration {
	if errors.Is(err, driver.ErrDenied) { // Each poll may cost a login.
		return task.Jitter(idlePollInterval)
	}
	return task.Jitter(maxPollInterval)
}

// poll reads the rows, sends the signals, and schedules the next poll of each waiter. It returns the interval for those
// who get no notifications.
func (p *poller) poll(waiters []*subscriber, watches []*watch) (interval time.Duration, err error) {
	byName := make(map[string][]*subscriber)
	for _, w := range watches {
		byName[w.name] = nil
	}
	for _, s := range waiters {
		byName[s.name] = append(byName[s.name], s)
	}

	sent := time.Now()
	snap, err := p.read(slices.Collect(maps.Keys(byName)))
	if err != nil {
		return 0, err
	}

	summaries := make(map[string]string, len(byName))
	for name := range byName {
		r := snap.record(name)
		r.Purge(snap.Now)
		summaries[name] = r.holdIDs() + strconv.Itoa(len(r.Queue))
	}

	took := time.Since(sent)
	interval = p.interval(summaries, took)
	idle := p.idleInterval()
	for name, waiters := range byName {
		r := snap.record(name)
		hadDeadWaiters := r.RemoveDeadWaiters(snap.isAlive)
		if hadDeadWaiters && !snap.readOnly { // A program that only watches a standby must not write.
			p.driver.removeDeadWaiters(name, snap)
		}

		next := min(signalWaiters(r, snap, waiters), idle)
		if !p.driver.listener.isLive() {
			next = min(next, max(interval, pauseOf(r, waiters)))
		}
		if p.driver.kind == MySQL && len(byName) <= maxShortPollNames {
			next = min(next, p.shortInterval(r, snap.Moment)-took)
		}
		p.driver.subscribers.pollWithin(next, waiters...)
	}

	for _, w := range watches {
		w.update(snap.record(w.name))
	}
	return interval, nil
}

// read also reads the heartbeats of the waiters, if that is due.
func (p *poller) read(names []string) (*snapshot, error) {
	if time.Since(p.heartbeatsAt) < idlePollInterval {
		return p.driver.read(p.driver.life, "poll", names)
	}
	snap, err := p.driver.readWithHeartbeats(p.driver.life, "poll", names)
	if err == nil {
		p.heartbeatsAt = time.Now()
	}
	return snap, err
}

// interval returns the delay after a poll that has taken some time, and has found rows with these summaries.
func (p *poller) interval(summaries map[string]string, took time.Duration) time.Duration {
	active := p.active.Swap(false)
	if active || !maps.Equal(summaries, p.previous) {
		p.previous = summaries
		p.changedAt = time.Now()
	}
	// The interval counts from request to request. Otherwise latency would lengthen it, and with it each handover.
	interval := min(time.Since(p.changedAt)/8, maxPollInterval-minPollInterval) - took
	return max(interval, minPollInterval) + rand.N(minPollInterval)
}

// shortInterval returns the time from one request to the next, if the first waiter of a row belongs to this driver and
// the latest hold has just begun. Otherwise it returns never.
func (p *poller) shortInterval(r *record, now state.Moment) time.Duration {
	if len(r.Holds) == 0 || len(r.Queue) == 0 || r.Queue[0].Process != p.driver.process {
		return never
	}
	age := time.Duration(now.Wall-r.Holds[len(r.Holds)-1].Since) * time.Microsecond
	if age.Abs() >= shortHold { // The server's clock may have been set back.
		return never
	}
	return max(age/8, shortPollInterval)
}

// signalWaiters signals those of a row's waiters that should retry, and returns the time until that may change.
func signalWaiters(r *record, snap *snapshot, waiters []*subscriber) time.Duration {
	if r.err != nil {
		return never // Their fallback timers find it. A signal at each poll would make them spin.
	}
	starts := graceStarts(r, snap.Now)
	next := r.untilExpiry(snap.Moment)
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

// untilExpiry returns when to poll for the first hold that expires.
func (r *record) untilExpiry(m state.Moment) time.Duration {
	next := never
	for _, h := range r.Holds {
		next = min(next, max(m.Left(h.Until), minExpiryDelay))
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
