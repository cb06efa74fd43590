package clienttest

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// wire is one client's way to the backend, on which a case breaks things: all of it (cut, silence), or a request or two
// (fail), or what they say (delayGrants). What asks without holding anything (inspecting, watching) goes past it.
type wire struct {
	testkit.Faulty
	maxResult atomic.Int64 // overrides Limits.Result unless it is 0

	mu      sync.Mutex
	down    bool
	silent  chan struct{}   // closed when the silence ends; nil: there is none
	stuck   int             // requests that wait for that
	faults  []fault         // what the next requests meet
	late    bool            // every grant is told when its TTL is over
	queued  map[string]bool // by hold: places that wait and were refused
	renewed int             // renewals that were confirmed
	missed  int             // renewals that did not pass
}

// fault is what a single request meets.
type fault int

const (
	deadConnection fault = iota + 1 // it never arrives, which nobody can know
	lostResponse                    // it is carried out, and its response is lost
	denied                          // the backend knows its sender and refuses him
)

var errCut = errors.New("clienttest: the wire to the backend is cut")

func newWire(d driver.Driver) *wire {
	w := &wire{queued: map[string]bool{}}
	w.Faulty = testkit.WithFault(d, w.carry)
	return w
}

// driver returns the wire as a driver that can do what the backend can, and no more.
func (w *wire) driver() driver.Driver {
	i, _ := w.Store.(driver.Inspector)
	o, _ := w.Store.(driver.Watcher)
	a, _ := w.Store.(driver.Attacher)
	n, _ := w.Store.(driver.Named)
	switch capabilitiesOf(w.Store) &^ resizes {
	case inspects:
		return struct {
			*wire
			driver.Inspector
		}{w, i}
	case watches:
		return struct {
			*wire
			driver.Watcher
		}{w, o}
	case attaches:
		return struct {
			*wire
			driver.Attacher
		}{w, a}
	case named:
		return struct {
			*wire
			driver.Named
		}{w, n}
	case inspects | watches:
		return struct {
			*wire
			driver.Inspector
			driver.Watcher
		}{w, i, o}
	case inspects | attaches:
		return struct {
			*wire
			driver.Inspector
			driver.Attacher
		}{w, i, a}
	case inspects | named:
		return struct {
			*wire
			driver.Inspector
			driver.Named
		}{w, i, n}
	case watches | attaches:
		return struct {
			*wire
			driver.Watcher
			driver.Attacher
		}{w, o, a}
	case watches | named:
		return struct {
			*wire
			driver.Watcher
			driver.Named
		}{w, o, n}
	case attaches | named:
		return struct {
			*wire
			driver.Attacher
			driver.Named
		}{w, a, n}
	case inspects | watches | attaches:
		return struct {
			*wire
			driver.Inspector
			driver.Watcher
			driver.Attacher
		}{w, i, o, a}
	case inspects | watches | named:
		return struct {
			*wire
			driver.Inspector
			driver.Watcher
			driver.Named
		}{w, i, o, n}
	case inspects | attaches | named:
		return struct {
			*wire
			driver.Inspector
			driver.Attacher
			driver.Named
		}{w, i, a, n}
	case watches | attaches | named:
		return struct {
			*wire
			driver.Watcher
			driver.Attacher
			driver.Named
		}{w, o, a, n}
	case inspects | watches | attaches | named:
		return struct {
			*wire
			driver.Inspector
			driver.Watcher
			driver.Attacher
			driver.Named
		}{w, i, o, a, n}
	}
	return w
}

// cut ends all connections: every request fails at once, and no response or notification passes.
func (w *wire) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = true
}

// silence lets every request wait for a response until its ctx ends, or until heal lets it go on.
func (w *wire) silence() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silent = make(chan struct{})
}

// fail lets each of the next n requests meet f.
func (w *wire) fail(n int, f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range n {
		w.faults = append(w.faults, f)
	}
}

// faultsLeft returns how many of them no request has met yet.
func (w *wire) faultsLeft() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.faults)
}

// delayGrants lets every grant be told when its TTL is over.
func (w *wire) delayGrants() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.late = true
}

// heal ends all faults.
func (w *wire) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down, w.faults, w.late = false, nil, false
	if w.silent != nil {
		close(w.silent)
		w.silent = nil
	}
}

// blockedRequests returns how many requests the silence keeps.
func (w *wire) blockedRequests() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stuck
}

// err is errCut while the wire is cut.
func (w *wire) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down {
		return errCut
	}
	return nil
}

// crash is the end of the process that this wire belongs to, as the backend sees it.
func (w *wire) crash() {
	w.cut()
	w.Store.Close()
}

// waiting returns how many places were seen to be queued so far.
func (w *wire) waiting() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queued)
}

// renewals returns how many were confirmed and how many did not pass.
func (w *wire) renewals() (confirmed, missed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.renewed, w.missed
}

// pass makes a request and brings its response back, unless something on the way prevents it.
func (w *wire) pass(ctx context.Context, request func() error) error {
	f := w.meet(ctx)
	if err := w.err(); err != nil {
		return err
	}
	switch f {
	case deadConnection:
		return errCut
	case denied:
		return driver.ErrDenied
	}
	err := request()
	if cut := w.err(); cut != nil || f == lostResponse {
		return errCut
	}
	return err
}

// meet returns the next fault, after the silence.
func (w *wire) meet(ctx context.Context) (f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if silent := w.silent; silent != nil {
		w.stuck++
		w.mu.Unlock()
		select {
		case <-silent:
		case <-ctx.Done():
		}
		w.mu.Lock()
		w.stuck--
	}
	if len(w.faults) > 0 {
		f, w.faults = w.faults[0], w.faults[1:]
	}
	return f
}

func (w *wire) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	notify := r.Notify
	r.Notify = func(s driver.Signal) {
		if w.err() == nil {
			notify(s)
		}
	}
	if err := w.err(); err != nil {
		return nil, err
	}
	return w.Faulty.Enter(ctx, r)
}

func (w *wire) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := w.Faulty.Renew(ctx, hs)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, err := range errs {
		if err == nil {
			w.renewed++
		} else {
			w.missed++
		}
	}
	return errs
}

// Limits returns the limits of the backend, which are zero if it states none.
func (w *wire) Limits() driver.Limits {
	l := driver.LimitsOf(w.Store)
	l.Result = cmp.Or(int(w.maxResult.Load()), l.Result)
	return l
}

// Resize is there for every backend: one without it gives the same error as a driver without it.
func (w *wire) Resize(ctx context.Context, name string, limit int) error {
	r, ok := w.Store.(driver.Resizer)
	if !ok {
		return errors.ErrUnsupported
	}
	return w.pass(ctx, func() error { return r.Resize(ctx, name, limit) })
}

// carry is the wire's testkit.Fault.
func (w *wire) carry(ctx context.Context, c testkit.Call) error {
	err := w.pass(ctx, func() error { return c.Send(ctx) })
	if c.Method != "Try" {
		return err
	}
	w.mu.Lock()
	late := w.late
	if c.Request.Wait && errors.Is(err, driver.ErrHeld) {
		w.queued[c.Request.ID] = true
	}
	w.mu.Unlock()
	if late && err == nil && !task.Sleep(ctx, c.Grant.Sent.Add(c.Grant.TTL).Until()) {
		return ctx.Err()
	}
	return err
}
