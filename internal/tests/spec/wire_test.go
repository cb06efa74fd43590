package spec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// wire is one process's connection to the backend, on which requests and responses are delayed or lost. It embeds
// memlock's driver by its type, so that the optional interfaces stay.
type wire struct {
	*memlock.Driver
	name   string
	ledger *ledger
	faulty testkit.Faulty // Driver behind the faults and the ledger

	mu    sync.Mutex
	plan  map[string][]fault // the next calls, by method
	every map[string]fault   // all calls, by method
	mute  map[driver.Signal]int
	dead  bool
	out   int // calls that a fault has delayed
	ended chan struct{}
}

var (
	_ driver.Driver    = (*wire)(nil)
	_ driver.Inspector = (*wire)(nil)
	_ driver.Watcher   = (*wire)(nil)
	_ driver.Attacher  = (*wire)(nil)
)

// fault is what happens to one call. The zero fault is none.
type fault struct {
	Before time.Duration // the request takes this long; it arrives even if the caller has given up
	Recall bool          // with Before: it does not arrive any more once the caller has given up
	Never  bool          // the request does not arrive at all
	After  time.Duration // the response takes this long
	Lost   bool          // the response does not come: Err at once
	Hang   bool          // with Never or Lost: nothing comes, not even an error, until the caller gives up
	Err    error         // default: io.ErrUnexpectedEOF
}

func newWire(name string, d *memlock.Driver, l *ledger) *wire {
	w := &wire{Driver: d, name: name, ledger: l, plan: map[string][]fault{}, every: map[string]fault{},
		mute: map[driver.Signal]int{}, ended: make(chan struct{})}
	backend := testkit.WithFault(d, l.recordGrant)
	network := testkit.WithFault(backend, w.pass)
	w.faulty = testkit.WithFault(network, l.checkCallsOf(name))
	return w
}

// next plans the faults of the next calls of method.
func (w *wire) next(method string, fs ...fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.plan[method] = append(w.plan[method], fs...)
}

// all sets the fault of all calls of method that have none planned.
func (w *wire) all(method string, f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.every[method] = f
}

// heal removes all faults, also those to come.
func (w *wire) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.plan)
	clear(w.every)
	clear(w.mute)
}

// drop swallows the next n signals of a kind.
func (w *wire) drop(s driver.Signal, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mute[s] += n
}

// cut breaks the connection until it is restored: calls fail with err, and no notification arrives.
func (w *wire) cut(err error) {
	w.mu.Lock()
	w.dead = true
	w.mu.Unlock()
	w.Break(err)
}

func (w *wire) reconnect() {
	w.Break(nil)
	w.mu.Lock()
	w.dead = false
	w.mu.Unlock()
}

// settle returns when no request is on its way any more.
func (w *wire) settle() {
	for {
		w.mu.Lock()
		out := w.out
		w.mu.Unlock()
		if out == 0 {
			return
		}
		time.Sleep(time.Second)
	}
}

func (w *wire) take(method string) fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.every[method]
	if p := w.plan[method]; len(p) > 0 {
		f, w.plan[method] = p[0], p[1:]
	}
	if f != (fault{}) {
		w.out++
	}
	return f
}

func (w *wire) done(f fault) {
	if f == (fault{}) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.out--
}

// wait sleeps for d, or until the caller gives up or the wire is closed.
func (w *wire) wait(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-w.ended:
		return fmt.Errorf("wire: %w", driver.ErrClosed)
	}
}

const forever = 1000 * time.Hour

var errSlow = errors.New("no answer within the TTL")

// carry applies the next fault of its method to c, which it may send after it has returned. It blocks for at most ttl.
func (w *wire) carry(ctx context.Context, ttl time.Duration, c testkit.Call) error {
	ctx, stop := context.WithTimeoutCause(ctx, ttl, errSlow)
	defer stop()
	f := w.take(c.Method)
	fail := func() error {
		if f.Hang {
			return w.wait(ctx, forever)
		}
		return cmp.Or(f.Err, io.ErrUnexpectedEOF)
	}
	if f.Never {
		defer w.done(f)
		return fail()
	}
	if f.Before > 0 {
		arrives := time.Now().Add(f.Before)
		if err := w.wait(ctx, f.Before); err != nil {
			if f.Recall {
				w.done(f)
				return err
			}
			go func() {
				defer w.done(f)
				time.Sleep(time.Until(arrives))
				c.Send(context.WithoutCancel(ctx))
			}()
			return err
		}
	}
	defer w.done(f)
	err := c.Send(ctx)
	if f.After > 0 {
		if err := w.wait(ctx, f.After); err != nil {
			return err
		}
	}
	if f.Lost {
		return fail()
	}
	return err
}

// pass is the testkit.Fault of w.
func (w *wire) pass(ctx context.Context, c testkit.Call) error {
	sent := driver.Now()
	err := w.carry(ctx, holdOf(c).TTL, c)
	if err == nil && c.Grant != nil {
		c.Grant.Sent = sent // the backend only knows when the request arrived
	}
	return err
}

func (w *wire) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	w.ledger.entered(r)
	r.Notify = w.lossy(r.Notify)
	return w.faulty.Enter(ctx, r)
}

func (w *wire) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return w.faulty.Release(ctx, h, end)
}

// Renew bypasses w.faulty, whose calls do not name the holds that they renew.
func (w *wire) Renew(ctx context.Context, hs []driver.Hold) []error {
	w.ledger.renewing(w.name, hs)
	ttl := forever
	for _, h := range hs {
		ttl = min(ttl, h.TTL)
	}
	var errs []error
	err := w.carry(ctx, ttl, testkit.Call{Method: "Renew", Send: func(ctx context.Context) error {
		errs = w.Driver.Renew(ctx, hs)
		return nil
	}})
	if err != nil {
		w.ledger.logf("%s Renew: %v", w.name, err)
		return slices.Repeat([]error{err}, len(hs))
	}
	w.ledger.logf("%s Renew: %v", w.name, errs)
	return errs
}

func (w *wire) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	r.Notify = w.lossy(r.Notify)
	var g driver.Grant
	err := w.pass(ctx, testkit.Call{Method: "Attach", Request: r, Grant: &g, Send: func(ctx context.Context) (err error) {
		g, err = w.Driver.Attach(ctx, r)
		return err
	}})
	w.ledger.logf("%s Attach %s: %v", w.name, r.ID, err)
	if err != nil {
		return driver.Grant{}, err
	}
	return g, nil
}

// lossy returns notify without the signals that cut and drop discard.
func (w *wire) lossy(notify func(driver.Signal)) func(driver.Signal) {
	return func(s driver.Signal) {
		w.mu.Lock()
		arrives := !w.dead && w.mute[s] == 0
		if !w.dead && w.mute[s] > 0 {
			w.mute[s]--
		}
		w.mu.Unlock()
		if arrives {
			notify(s)
		}
	}
}

func (w *wire) Close() error {
	w.mu.Lock()
	select {
	case <-w.ended:
	default:
		close(w.ended)
	}
	w.mu.Unlock()
	return w.Driver.Close()
}
