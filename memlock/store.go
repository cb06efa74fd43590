package memlock

import (
	"math"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// store is what a server would keep. All of it is guarded by mu.
type store struct {
	epoch driver.Instant // at which its clock began

	mu       sync.Mutex
	names    map[string]*record       // only names in use: somebody holds or waits, or a result is remembered
	floor    int64                    // the largest token of any forgotten name
	raised   map[string]int64         // the largest tokens of those that were raised far above
	requests map[string]*requester    // by the ID of the hold that they have or ask for
	closed   map[string]bool          // drivers, by ID
	watches  map[chan struct{}]string // their names
	life     life
}

// record is one name in use.
type record struct {
	state.Record
	due   int64 // when something is over, which timer looks at
	timer *time.Timer
}

// requester is who is told what becomes of a request and of its hold.
type requester struct {
	d     *Driver
	r     driver.Request
	since time.Time
	news  task.Notifier
}

func (d *Driver) requester(r driver.Request) *requester {
	return &requester{d: d, r: r, since: time.Now(), news: task.Notifier{Notify: r.Notify}}
}

func (a *requester) tell(s driver.Signal) {
	if a.d.life.Err() == nil {
		a.news.Tell(s)
	}
}

// grace is how long a name is kept for a place that was told to come.
const grace = time.Second

// moment reads the clocks. What begins now lasts for whole microseconds.
func (s *store) moment() state.Moment {
	return state.Moment{Now: driver.Now().Sub(s.epoch).Microseconds(), Wall: time.Now().UnixMicro(), Slack: -1}
}

// until returns the time that is left until an instant of a record.
func (s *store) until(at int64) time.Duration {
	return s.epoch.Add(time.Duration(at) * time.Microsecond).Until()
}

// step has f change the record of a name, and then tells whom it concerns: a Notify may take locks of its own.
func (s *store) step(process, name string, f func(state.Step, *state.Record) error) error {
	s.mu.Lock()
	r := s.names[name]
	if r == nil {
		r = &record{Record: state.Record{Name: name, Last: s.raised[name]}}
		s.names[name] = r
	}
	now := state.Step{Moment: s.moment(), Floor: s.floor, Process: process, Alive: func(id string) bool {
		return !s.closed[id]
	}}
	r.sweep(now)
	err := f(now, &r.Record)
	calls := r.Notifications
	if r.Changed {
		for news, watched := range s.watches {
			if watched == name {
				task.Wake(news)
			}
		}
	}
	r.Notifications, r.Changed = nil, false
	s.settle(r, now.Moment)
	s.mu.Unlock()
	for _, c := range calls {
		if c.At > now.Now {
			time.AfterFunc(s.until(c.At), func() { s.tell(c) })
		} else {
			s.tell(c)
		}
	}
	return err
}

func (s *store) tell(c state.Notification) {
	s.mu.Lock()
	a := s.requests[c.ID]
	s.mu.Unlock()
	if a == nil {
		return
	}
	a.tell(c.Signal)
	if c.Signal == driver.Lost { // only now, so that a Release can wait until it is told
		s.forget(a)
	}
}

// forget tells a nothing more, from when it has returned.
func (s *store) forget(a *requester) {
	if a == nil {
		return
	}
	s.mu.Lock()
	if s.requests[a.r.ID] == a {
		delete(s.requests, a.r.ID)
	}
	s.mu.Unlock()
	a.news.Stop()
}

// sweep ends what is over.
func (r *record) sweep(s state.Step) {
	for _, h := range r.Holds {
		if h.Until <= s.Now && h.Process != "" {
			r.Notifications = append(r.Notifications, state.Notification{ID: h.ID, Signal: driver.Lost})
		}
	}
	r.Purge(s.Now)
	r.RemoveLateWaiters(s.Now)
	if r.Changed {
		r.Advance(s.Now)
	}
}

// settle forgets a name that is free, or sees to it that somebody looks when the next thing is over.
func (s *store) settle(r *record, m state.Moment) {
	if r.Free() {
		if r.timer != nil {
			r.timer.Stop()
		}
		if r.Last > m.Wall+time.Hour.Microseconds() { // raised: no other name follows
			s.raised[r.Name] = r.Last
		} else {
			s.floor = max(s.floor, r.Last)
		}
		delete(s.names, r.Name)
		return
	}
	next := int64(math.MaxInt64)
	for _, h := range r.Holds {
		next = min(next, h.Until)
	}
	for _, w := range r.Queue {
		if w.At != 0 && w.At+w.Grace > m.Now { // else there is room for all
			next = min(next, w.At+w.Grace)
		}
	}
	switch {
	case next == r.due:
	case r.timer != nil:
		r.timer.Reset(s.until(next))
	default:
		r.timer = time.AfterFunc(s.until(next), func() {
			s.step("", r.Name, func(state.Step, *state.Record) error {
				r.due = 0 // look again if it came early: timers do not run on quite the same clock
				return nil
			})
		})
	}
	r.due = next
}
