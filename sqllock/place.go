package sqllock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// place is a contender's place: nothing at first, a part of the row's line once a Try that waits was refused.
type place struct {
	d        *Driver
	r        driver.Request
	notifier *notifier

	// Calls on one place never overlap, so these need no lock.
	left   bool // Leave was called: nothing is asked for any more
	stored bool // the database may have something of this place
	lined  bool // it is in line
	unsure bool // a Try had no answer

	grabs int               // attempts at a far server
	held  *driver.HeldError // what the last look there has found
}

// notifier tells somebody what becomes of a hold, or of the request for one.
type notifier struct {
	task.Notifier
	id    string
	name  string // as stored
	ttl   time.Duration
	lined bool         // under waker.mu: it is in line
	asked atomic.Int64 // how often it tried
	told  atomic.Int64 // the last call
}

// call reports a call, once.
func (n *notifier) call(at int64) {
	if n.told.Swap(at) != at {
		n.Tell(driver.Changed)
	}
}

// soon tells the place to try again after a pause, and again until it does: nobody else will, since it is not in line.
func (n *notifier) soon(pause time.Duration) {
	asked := n.asked.Load()
	time.AfterFunc(task.Jitter(pause), func() {
		if n.asked.Load() == asked && n.Tell(driver.Changed) {
			n.soon(min(2*pause, time.Second))
		}
	})
}

const (
	lookBeside = 5                // at a far server, every fifth attempt also reads who has the name
	lookAgain  = time.Minute      // for a place in line, in case that the waker fails to tell it
	lookSoon   = time.Millisecond // for one that is not in line: the way to the server is pause enough
)

// answer is what an attempt has found.
type answer struct {
	hold   state.Hold
	limit  int
	lined  bool // the place is in line
	wanted bool // others are
}

// Try makes one attempt.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	p.notifier.asked.Add(1)
	g := driver.Grant{Sent: driver.Now(), TTL: state.Millis(p.r.TTL)}
	if p.left {
		return g, task.ErrLeft
	}
	if p.r.Wait {
		p.d.waker.expect(p.notifier) // before the row says that it waits
	}
	var found answer
	o := p.d.op(p.r.Name, func(s *step, r *record) (err error) {
		want := p.r
		want.Wait = want.Wait && (!s.d.far(want.Kind) || len(r.Queue) > 0) // known by now
		found.hold, err = r.Try(s.Step, want, span, p.d.graceOf(want.Hold))
		found.limit, found.wanted, found.lined = r.Limit, len(r.Queue) > 0, r.Position(want.ID) >= 0
		if found.lined {
			if err := s.d.beat(s.ctx); err != nil {
				return err
			}
		}
		return err
	})
	o.until = time.Now().Add(400 * time.Millisecond)
	if p.d.far(p.r.Kind) && !p.lined && !p.unsure && int64(span) <= state.WidestSpan {
		last := p.held
		if p.grabs++; p.grabs%lookBeside == 1 {
			last = nil
		}
		o.grab = func(ctx context.Context) (done bool, seen *sight, err error) {
			if o.err = nil; o.unsure() { // the attempt before may have won
				last = nil
			}
			found.hold, seen, err = p.d.grab(ctx, o.name, p.r, span, last == nil)
			if err == nil && found.hold.Token == 0 && last != nil {
				held := *last
				o.err = &held
			}
			return found.hold.Token != 0 || last != nil, seen, err
		}
	}
	err := p.d.do(ctx, "try", p.r.TTL, o)
	held, refused := errors.AsType[*driver.HeldError](err)
	switch {
	case err == nil:
		p.stored = true
		p.d.waker.hold(p.notifier, g)
		if found.wanted {
			p.notifier.Tell(driver.Wanted)
		}
		g.Token, g.Span, g.Limit = found.hold.Token, min(found.hold.Span(), max(span, 1)), found.limit
		return g, nil
	case !driver.Certain(err): // it may still be under way, and found is its own
		p.stored, p.unsure = true, true
	case !refused || !p.r.Wait:
		p.d.waker.forget(p.notifier) // until the next Try
	case o.outrun && found.lined && !p.lined: // it steps back, or a crowd that lines up keeps the holder from releasing
		p.notifier.soon(lookSoon + 8*p.d.known.trip())
	case !found.lined:
		p.held = held
		p.notifier.soon(lookSoon)
	default:
		if p.stored, p.lined = true, true; p.r.Kind != driver.Fair && p.r.Kind != driver.Leader {
			held.Again = lookAgain
		}
		p.d.waker.watchOver(p.notifier)
	}
	return driver.Grant{}, err
}

// farAway is the round trip beyond which a server is far. There a short hold is over before others could be
// told, and before a line could form: so a mutex is taken there by whoever comes first after a release, with one
// statement that needs no knowledge of the row, as people do by hand with INSERT and DELETE. Who must keep an order
// still stands in line.
const farAway = 50 * time.Millisecond

func (d *Driver) far(k driver.Kind) bool {
	return k == driver.Exclusive && d.known.trip() > farAway
}

// The numbers that only the server knows stand for these in the text of a hold that it is to make.
const anyToken, anyTop, anyUntil, anySince = -9000000000000000001, -9000000000000000002, -9000000000000000003,
	-9000000000000000004

// grab gives the name to a request if it is free. With look, it reads the row at the same time, so that a refusal
// takes no second round trip.
func (d *Driver) grab(ctx context.Context, name string, want driver.Request, span int, look bool) (state.Hold, *sight,
	error) {
	found := make(chan *sight, 1)
	if !look || !d.life.Go(func() { // not with ctx, whose end would cost a connection
		seen, _ := d.see(d.life, "look", []string{name}, false)
		found <- seen
	}) {
		found <- nil
	}
	h := state.Request(want, d.process)
	h.Token, h.Top, h.Until, h.Since = anyToken, anyTop, anyUntil, anySince
	r := &record{Record: state.Record{Name: name, Kind: want.Kind.Family(),
		Contents: state.Contents{Holds: []state.Hold{h}}}}
	w, ttl := r.write(0), state.Millis(want.TTL)
	sent := time.Now()
	token, err := d.sql.grab(ctx, w, max(span, 1), ttl)
	if err != nil {
		return state.Hold{}, nil, notWritten(err)
	}
	if token == 0 {
		return state.Hold{}, <-found, nil
	}
	now := d.known.time()
	h.Token, h.Top, h.Until, h.Since = token, token+int64(max(span, 1))-1, now+ttl.Microseconds(), now
	w.written, w.Last, w.Holds[0] = now, h.Top, h
	d.known.wrote(w, time.Since(sent))
	d.known.shun(name, time.Time{}) // guesses are worth it until it is released
	return h, nil, nil
}

// Leave takes the place out of the line and gives back what an unanswered Try has won. An attempt that is still under
// way comes first, since the queue keeps the order of a name.
func (p *place) Leave(ctx context.Context) error {
	p.left = true
	p.d.waker.remove(p.notifier)
	if !p.stored {
		return nil
	}
	err := p.d.do(ctx, "leave", p.r.TTL, p.d.op(p.r.Name, func(s *step, r *record) error {
		r.Leave(s.Step, p.r.ID)
		r.Changed = r.Changed || p.unsure // a late request finds another version of the row, and fails
		return nil
	}))
	if err == nil {
		p.stored = false
	}
	return err
}

// graceOf returns how long a name is kept for a waiter that was called. A dead waiter costs the others that much, once.
func (d *Driver) graceOf(h driver.Hold) time.Duration {
	grace := d.grace
	if h.Kind == driver.Fair || h.Kind == driver.Leader { // order counts for more than speed
		grace = min(h.TTL, 3*time.Second)
	}
	return grace + 4*d.known.trip()
}
