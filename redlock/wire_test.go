package redlock_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// wire is a process's way to a member.
type wire struct {
	testkit.Faulty
	member
	mu     sync.Mutex
	delay  time.Duration // of every response
	lag    time.Duration // of every request
	lost   bool          // requests do not arrive
	mute   bool          // requests arrive, responses do not come back
	raises atomic.Int32

	noArrival bool // requests lose their Arrival, as with another backend than Redis
}

// member gives a wire the methods that Faulty does not have.
type member struct{ *memlock.Driver }

var errCut = errors.New("connection reset")

// pass carries one request.
func (w *wire) pass(ctx context.Context, do func()) error {
	w.mu.Lock()
	delay, lost, mute := w.delay, w.lost, w.mute
	lag := w.lag
	w.mu.Unlock()
	if lag > 0 {
		time.Sleep(lag)
	}
	if !lost {
		do()
	}
	if lost || mute {
		<-ctx.Done()
		return errCut
	}
	if delay == 0 {
		return nil
	}
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return errCut
	}
}

func (w *wire) set(f func(w *wire)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w)
}

func withoutArrival(w *wire)             { w.noArrival = true }
func silent(w *wire)                     { w.lost = true }
func mute(w *wire)                       { w.mute = true }
func healthy(w *wire)                    { w.lost, w.mute, w.delay = false, false, 0 }
func slow(d time.Duration) func(w *wire) { return func(w *wire) { w.delay = d } }
func refusing(w *wire)                   { w.Break(fmt.Errorf("connection refused: %w", driver.ErrNotDone)) }
func background() context.Context        { return context.Background() }

func (w *wire) fault(ctx context.Context, c testkit.Call) (err error) {
	lost := w.pass(ctx, func() { err = c.Send(background()) })
	return cmp.Or(lost, err)
}

func (w *wire) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	w.mu.Lock()
	if w.noArrival {
		r.Arrival = time.Time{}
	}
	w.mu.Unlock()
	return w.Faulty.Enter(ctx, r)
}

func (w *wire) Raise(ctx context.Context, h driver.Hold, token int64) (err error) {
	w.raises.Add(1)
	if lost := w.pass(ctx, func() { err = w.Driver.Raise(background(), h, token) }); lost != nil {
		return lost
	}
	return err
}

func (w *wire) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	if lost := w.pass(ctx, func() { id, age, err = w.Driver.Incarnation(background()) }); lost != nil {
		return "", 0, lost
	}
	return id, age, err
}

func (w *wire) Inspect(ctx context.Context, name string) (r driver.Record, err error) {
	if lost := w.pass(ctx, func() { r, err = w.Driver.Inspect(background(), name) }); lost != nil {
		return r, lost
	}
	return r, err
}

// quorum is n backends.
type quorum []*memlock.Driver

func backends(n int) (q quorum) {
	for range n {
		q = append(q, memlock.New())
	}
	return q
}

// wires connects another process to the members.
func (q quorum) wires() (wires []*wire) {
	for _, s := range q {
		w := &wire{member: member{s.Share()}}
		w.Faulty = testkit.WithFault(w.Driver, w.fault)
		wires = append(wires, w)
	}
	return wires
}

// process is another process's driver over the backends, and its wires.
func (q quorum) process(t *testing.T, opts *redlock.Options) (*redlock.Driver, []*wire) {
	var members []driver.Driver
	wires := q.wires()
	for _, w := range wires {
		members = append(members, w)
	}
	d := redlock.New(members, opts)
	t.Cleanup(func() { d.Close() })
	return d, wires
}

// holds counts the backends that have a hold of the name.
func (q quorum) holds(name string) (n int) {
	for _, s := range q {
		if r, _ := s.Share().Inspect(background(), name); len(r.Holds) > 0 {
			n++
		}
	}
	return n
}

var ids atomic.Int64

const ttl = 10 * time.Second

func request(changes ...func(*driver.Request)) driver.Request {
	r := driver.Request{
		Hold: driver.Hold{Kind: driver.Exclusive, Name: "n", ID: fmt.Sprintf("client:%d", ids.Add(1)), Permits: 1,
			TTL: ttl},
		Notify: func(driver.Signal) {},
	}
	for _, f := range changes {
		f(&r)
	}
	return r
}

func waits(r *driver.Request) { r.Wait = true }

// try makes one attempt.
func try(t *testing.T, d driver.Driver, r driver.Request) (driver.Place, driver.Hold, driver.Grant, error) {
	t.Helper()
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	g, err := p.Try(t.Context(), 10)
	h := r.Hold
	h.Token, h.TTL = g.Token, g.TTL
	return p, h, g, err
}

func get(t *testing.T, d driver.Driver, changes ...func(*driver.Request)) (driver.Hold, driver.Grant) {
	t.Helper()
	_, h, g, err := try(t, d, request(changes...))
	if err != nil {
		t.Fatal(err)
	}
	return h, g
}

func renew(t *testing.T, d driver.Driver, h driver.Hold) error {
	return d.Renew(t.Context(), []driver.Hold{h})[0]
}

func wantIs(t *testing.T, what string, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("%s%s: got %v, want it to match %q", safety.ViolationIfAccepted(err, target), what, err, target)
	}
}

func wantSays(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if err == nil || !strings.Contains(err.Error(), p) {
			t.Errorf("got the error %v, want it to say %q", err, p)
		}
	}
}
