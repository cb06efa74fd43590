package clienttest

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// link is one client's connection to the backend, into which a case injects faults: for all requests (cut, stall), for
// the next few (fail), or for their responses (delayGrants). Inspect, List, Watch and Attach bypass it,
// unless it is isolated.
type link struct {
	testkit.Faulty
	maxResult atomic.Int64 // overrides Limits.Result unless it is 0
	tries     atomic.Int64 // calls of Try that have begun
	grants    atomic.Int64 // calls of Try that have succeeded

	isolated       atomic.Bool // see isolate
	resultTimedOut atomic.Bool // a read or write of a stored result has timed out

	mu      sync.Mutex
	down    bool
	stalled chan struct{}   // closed when the stall ends, and each value passes a request; nil: not stalled
	blocked int             // requests that the stall blocks
	faults  []fault         // for the next requests
	late    bool            // every grant is delayed until its TTL has passed
	queued  map[string]bool // by hold: places that wait and were refused
	renewed int             // renewals that were confirmed
	missed  int             // renewals that failed
}

// fault is a failure of a single request.
type fault int

const (
	deadConnection fault = iota + 1 // the request never arrives, and its outcome is unknown
	lostResponse                    // it is applied, and its response is lost
	denied                          // the backend denies access
)

var errCut = errors.New("clienttest: the link to the backend is cut")

func newLink(d driver.Driver) *link {
	w := &link{queued: map[string]bool{}}
	w.Faulty = testkit.WithFault(d, w.intercept)
	return w
}

// driver returns the link as a driver with the same optional interfaces as the backend's.
func (w *link) driver() driver.Driver {
	i, o, a := bypass{w}, bypass{w}, bypass{w}
	n, _ := w.Store.(driver.Named)
	switch suite.CapabilitiesOf(w.Store) & (suite.Inspects | suite.Watches | suite.Attaches | suite.IsNamed) {
	case suite.Inspects:
		return struct {
			*link
			driver.Inspector
		}{w, i}
	case suite.Watches:
		return struct {
			*link
			driver.Watcher
		}{w, o}
	case suite.Attaches:
		return struct {
			*link
			driver.Attacher
		}{w, a}
	case suite.IsNamed:
		return struct {
			*link
			driver.Named
		}{w, n}
	case suite.Inspects | suite.Watches:
		return struct {
			*link
			driver.Inspector
			driver.Watcher
		}{w, i, o}
	case suite.Inspects | suite.Attaches:
		return struct {
			*link
			driver.Inspector
			driver.Attacher
		}{w, i, a}
	case suite.Inspects | suite.IsNamed:
		return struct {
			*link
			driver.Inspector
			driver.Named
		}{w, i, n}
	case suite.Watches | suite.Attaches:
		return struct {
			*link
			driver.Watcher
			driver.Attacher
		}{w, o, a}
	case suite.Watches | suite.IsNamed:
		return struct {
			*link
			driver.Watcher
			driver.Named
		}{w, o, n}
	case suite.Attaches | suite.IsNamed:
		return struct {
			*link
			driver.Attacher
			driver.Named
		}{w, a, n}
	case suite.Inspects | suite.Watches | suite.Attaches:
		return struct {
			*link
			driver.Inspector
			driver.Watcher
			driver.Attacher
		}{w, i, o, a}
	case suite.Inspects | suite.Watches | suite.IsNamed:
		return struct {
			*link
			driver.Inspector
			driver.Watcher
			driver.Named
		}{w, i, o, n}
	case suite.Inspects | suite.Attaches | suite.IsNamed:
		return struct {
			*link
			driver.Inspector
			driver.Attacher
			driver.Named
		}{w, i, a, n}
	case suite.Watches | suite.Attaches | suite.IsNamed:
		return struct {
			*link
			driver.Watcher
			driver.Attacher
			driver.Named
		}{w, o, a, n}
	case suite.Inspects | suite.Watches | suite.Attaches | suite.IsNamed:
		return struct {
			*link
			driver.Inspector
			driver.Watcher
			driver.Attacher
			driver.Named
		}{w, i, o, a, n}
	}
	return w
}

// cut ends all connections: every request fails at once, and no response or notification passes.
func (w *link) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = true
}

// stall blocks every request until its ctx ends or heal is called.
func (w *link) stall() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stalled = make(chan struct{})
}

// passOne lets one request through the stall. It waits for one until ctx ends.
func (w *link) passOne(ctx context.Context) {
	w.mu.Lock()
	stalled := w.stalled
	w.mu.Unlock()
	select {
	case stalled <- struct{}{}:
	case <-ctx.Done():
	}
}

// fail injects f into each of the next n requests.
func (w *link) fail(n int, f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range n {
		w.faults = append(w.faults, f)
	}
}

// faultsLeft returns how many injected faults are still pending.
func (w *link) faultsLeft() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.faults)
}

// delayGrants delays every grant until its TTL has passed.
func (w *link) delayGrants() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.late = true
}

// heal ends all faults.
func (w *link) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down, w.faults, w.late = false, nil, false
	if w.stalled != nil {
		close(w.stalled)
		w.stalled = nil
	}
}

// blockedRequests returns how many requests the stall blocks.
func (w *link) blockedRequests() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.blocked
}

// err returns errCut while the link is cut.
func (w *link) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down {
		return errCut
	}
	return nil
}

// crash looks to the backend like the end of the client's process.
func (w *link) crash() {
	w.cut()
	w.Store.Close()
}

// waiting returns how many places were seen to be queued so far.
func (w *link) waiting() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queued)
}

// renewals returns how many renewals were confirmed and how many failed.
func (w *link) renewals() (confirmed, missed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.renewed, w.missed
}

// roundTrip sends a request and returns its response, unless a fault prevents either.
func (w *link) roundTrip(ctx context.Context, request func() error) error {
	f := w.nextFault(ctx)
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

// nextFault waits for the end of a stall, and returns the next injected fault or 0.
func (w *link) nextFault(ctx context.Context) (f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if silent := w.stalled; silent != nil {
		w.blocked++
		w.mu.Unlock()
		select {
		case <-silent:
		case <-ctx.Done():
		}
		w.mu.Lock()
		w.blocked--
	}
	if len(w.faults) > 0 {
		f, w.faults = w.faults[0], w.faults[1:]
	}
	return f
}

func (w *link) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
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

func (w *link) Renew(ctx context.Context, hs []driver.Hold) []error {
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
func (w *link) Limits() driver.Limits {
	l := driver.LimitsOf(w.Store)
	l.Result = cmp.Or(int(w.maxResult.Load()), l.Result)
	return l
}

// Resize exists for every backend. Without a driver.Resizer it returns the error that the client would.
func (w *link) Resize(ctx context.Context, name string, limit int) error {
	r, ok := w.Store.(driver.Resizer)
	if !ok {
		return errors.ErrUnsupported
	}
	return w.roundTrip(ctx, func() error { return r.Resize(ctx, name, limit) })
}

// intercept is the link's testkit.Fault.
func (w *link) intercept(ctx context.Context, c testkit.Call) error {
	if c.Method == "Try" {
		w.tries.Add(1)
	}
	err := w.roundTrip(ctx, func() error { return c.Send(ctx) })
	if c.Method != "Try" {
		return err
	}
	if err == nil {
		w.grants.Add(1)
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
