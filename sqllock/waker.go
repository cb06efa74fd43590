package sqllock

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// waker tells the places of this driver when to try again, observers that a name has changed, and on PostgreSQL holders
// that they have lost a hold or that it is wanted. One goroutine does it for all of them; it lives while there is
// somebody to tell, and a little longer.
//
// It looks at all their names in one read: when it was told of news, when something is due, and once a second in any
// case, which finds holders that died and news that went astray. On PostgreSQL others tell it by a notification;
// elsewhere it looks soon after a change, since names that are wanted much change often, and ever less often while
// nothing happens.
type waker struct {
	d        *Driver
	listener listener
	kick     chan struct{}

	mu      sync.Mutex
	places  map[string]*notifier // by the ID of the hold that is asked for
	holds   map[string]*held     // where the server can tell of them
	watches map[*watch]struct{}
	running bool
	next    time.Time // when the goroutine looks again, if nobody kicks it

	// The goroutine's.
	saw     map[string]string // what a name was at the last look
	whole   time.Time         // the last look that also asked who lives
	changed time.Time         // the last look that has found a change
}

// held is a hold of this driver.
type held struct {
	*notifier
	since time.Time
	until driver.Instant
}

const (
	lookEvery    = time.Second // jittered
	lookGap      = 20 * time.Millisecond
	pollLeast    = 2 * time.Millisecond // between two looks where nobody tells
	pollMost     = 100 * time.Millisecond
	wakerLingers = 2 * time.Second // with nobody to report to: waiters come and go
	longHold     = 50 * time.Millisecond
	never        = 1000 * time.Hour
)

// expect makes a place known, so that no news of it is lost, whenever it comes.
func (w *waker) expect(n *notifier) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.places[n.id] = n
}

// watchOver looks after those who are in line. Being called is a fact in the database and not an event, so nothing that
// happened before is missed.
func (w *waker) watchOver(n *notifier) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.places[n.id] == n {
		n.lined = true
		w.start()
		w.look()
	}
}

// life returns how long this driver counts as alive without a word.
func (w *waker) life() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	life := longestLife
	for _, n := range w.places {
		life = min(life, max(n.ttl, shortestLife))
	}
	return life
}

// hold looks after a hold, if the server can tell of it.
func (w *waker) hold(n *notifier, g driver.Grant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.places, n.id)
	if w.d.kind != PostgreSQL {
		return
	}
	now := time.Now()
	w.holds[n.id] = &held{n, now, g.Sent.Add(g.TTL)}
	if w.start(); w.next.After(now.Add(longHold)) {
		w.next = now
		w.look()
	}
}

// renewed notes until when a hold is.
func (w *waker) renewed(h driver.Hold, sent driver.Instant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if held := w.holds[h.ID]; held != nil {
		held.until = max(held.until, sent.Add(h.TTL))
	}
}

// forget stops looking after a place. It may be expected again.
func (w *waker) forget(n *notifier) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.places[n.id] == n {
		delete(w.places, n.id)
		n.lined = false
	}
}

// remove ends all reports to a place, or of a hold: none is under way when it returns.
func (w *waker) remove(n *notifier) {
	w.mu.Lock()
	delete(w.places, n.id)
	delete(w.holds, n.id)
	w.mu.Unlock()
	n.Stop()
}

// released ends all reports of a hold.
func (w *waker) released(id string) {
	w.mu.Lock()
	h := w.holds[id]
	w.mu.Unlock()
	if h != nil {
		w.remove(h.notifier)
	}
}

// start sees to it that there is a goroutine, unless the driver is closed. The caller has mu.
func (w *waker) start() { w.running = w.running || w.d.life.Go(w.work) }

// look has the goroutine look, if there is one.
func (w *waker) look() { task.Wake(w.kick) }

// hear passes on to those of this driver what a change means for them.
func (w *waker) hear(calls []state.Notification) {
	for _, c := range calls {
		if c.Process == w.d.process {
			w.tell(c.ID, c.Signal, c.At)
		}
	}
}

func (w *waker) tell(id string, s driver.Signal, at int64) {
	w.mu.Lock()
	n := w.places[id]
	if h := w.holds[id]; h != nil && s != driver.Changed {
		n = h.notifier
		if s == driver.Lost {
			delete(w.holds, id)
		}
	}
	w.mu.Unlock()
	switch {
	case n == nil:
	case s != driver.Changed || at == 0:
		n.Tell(s)
	case at > w.d.known.time():
		w.look() // it is called for later
	default:
		n.call(at)
	}
}

// work is the goroutine.
func (w *waker) work() {
	w.saw, w.whole, w.changed = make(map[string]string), time.Time{}, time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for idle := time.Now(); ; {
		select {
		case <-w.kick:
			w.changed = time.Now()
		case <-w.listener.news:
			if w.listener.isLive() { // what happens from now on is told, and what happened before is seen now
				w.lookAtHolds()
			}
		case <-timer.C:
		case <-w.d.life.Done():
			w.listener.stop()
			return
		}
		next, some := w.round()
		if some {
			idle = time.Now()
		} else if time.Since(idle) >= wakerLingers {
			if w.listener.stop(); w.rest() { // first, since the next goroutine may begin at once
				return
			}
		}
		w.mu.Lock()
		w.next = time.Now().Add(next)
		w.mu.Unlock()
		timer.Reset(next)
	}
}

// round looks if there is somebody to look for, and says when to do so again.
func (w *waker) round() (next time.Duration, some bool) {
	places, watches, long, next := w.wanted()
	if len(places) > 0 || long {
		w.listener.start()
	}
	if len(places) > 0 || len(watches) > 0 {
		return min(next, w.lookAt(places, watches)), true
	}
	return min(next, wakerLingers), next < never
}

// wanted says who is to be told, whether a hold is so old that the server should tell of it, and in how long the next
// hold is too old, or over. Holders whose hold is over are told.
func (w *waker) wanted() (places map[string]*notifier, watches []*watch, long bool, next time.Duration) {
	var over []*held
	w.mu.Lock()
	places, next = make(map[string]*notifier), never
	for id, n := range w.places {
		if n.lined {
			places[id] = n
		}
	}
	watches = slices.Collect(maps.Keys(w.watches))
	for id, h := range w.holds {
		left, young := h.until.Until(), longHold-time.Since(h.since)
		switch {
		case left <= 0:
			over = append(over, h)
			delete(w.holds, id)
		case young > 0:
			next = min(next, young)
		default:
			long, next = true, min(next, left)
		}
	}
	w.mu.Unlock()
	for _, h := range over {
		h.Tell(driver.Lost)
	}
	return places, watches, long, max(next, lookGap)
}

// rest ends the goroutine, if there is still nobody.
func (w *waker) rest() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = len(w.places) > 0 || len(w.watches) > 0 || len(w.holds) > 0
	return !w.running
}

// lookAt reads all names that somebody waits for or watches, tells whom it concerns, and says when to look again.
func (w *waker) lookAt(places map[string]*notifier, watches []*watch) time.Duration {
	names := make(map[string]bool)
	for _, n := range places {
		names[n.name] = true
	}
	for _, t := range watches {
		names[t.name] = true
	}
	whole := time.Since(w.whole) >= lookEvery
	next := min(task.Jitter(lookEvery), w.life()/4)
	if len(places) > 0 {
		w.d.beat(w.d.life) // what fails is tried again by the next look
	}
	seen, err := w.d.see(w.d.life, "wait", slices.Collect(maps.Keys(names)), whole)
	if err != nil {
		return task.Jitter(pollMost)
	}
	if whole {
		w.whole = time.Now()
	}
	for name := range names {
		r := seen.of(name)
		if now := r.ids() + strconv.Itoa(len(r.Queue)); w.saw[name] != now {
			w.saw[name], w.changed = now, time.Now()
		}
		tick(watches, r)
		next = min(next, w.lookAtLine(r, seen, whole, places))
	}
	for _, n := range places { // it let its turn pass, or somebody emptied the table
		n.Tell(driver.Changed)
	}
	maps.DeleteFunc(w.saw, func(name string, _ string) bool { return !names[name] })
	if len(watches) > 0 || !w.listener.isLive() { // nobody tells
		next = min(next, max(time.Since(w.changed)/8, pollLeast)+rand.N(pollLeast), pollMost)
	}
	return next
}

// lookAtLine tells the places that may come, takes them out of places, and says when something is due. A whole look
// also takes the dead out of the line.
func (w *waker) lookAtLine(r *record, seen *sight, whole bool, places map[string]*notifier) (next time.Duration) {
	if whole && r.RemoveDeadWaiters(seen.lives) {
		w.d.queue.post(w.d.life, &op{name: r.Name, done: make(chan struct{}), run: func(s *step, r *record) error {
			if r.RemoveDeadWaiters(func(p string) bool { return p == w.d.process || seen.lives(p) }) {
				r.Advance(s.Now)
			}
			return nil
		}})
	}
	r.RemoveLateWaiters(seen.Now)
	r.Advance(seen.Now) // as whoever comes next will find it
	next = never
	for _, h := range r.Holds {
		next = min(next, max(seen.Left(h.Until), lookGap))
	}
	for _, l := range r.Queue {
		n := places[l.ID]
		delete(places, l.ID)
		switch {
		case n == nil || l.At == 0:
		case l.At > seen.Now:
			next = min(next, seen.Left(l.At))
		default:
			n.call(l.At)
		}
	}
	return next
}

// lookAtHolds finds out what became of the holds before the server could tell.
func (w *waker) lookAtHolds() {
	w.mu.Lock()
	holds := slices.Collect(maps.Values(w.holds))
	w.mu.Unlock()
	for some := range slices.Chunk(holds, 1000) {
		names := make([]string, len(some))
		for i, h := range some {
			names[i] = h.name
		}
		seen, err := w.d.see(w.d.life, "look after holds", names, false)
		if err != nil {
			return // renewals will find it
		}
		for _, h := range some {
			switch r := seen.of(h.name); {
			case r.Find(driver.Hold{ID: h.id}) == nil:
				w.tell(h.id, driver.Lost, 0)
			case len(r.Queue) > 0:
				w.tell(h.id, driver.Wanted, 0)
			}
		}
	}
}
