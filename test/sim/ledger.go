package sim

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// sameInstant is how far apart two moments can be whose events happened at one instant of fake time, in any order.
const sameInstant = 20 * time.Microsecond

// ledger sits between the client of a process and its driver. It checks that the client keeps to the contract of package
// driver, and records the holds, which ledger_check.go compares with the leases.
type ledger struct {
	driver.Driver
	world   *world
	process *workload.Process

	mu     sync.Mutex
	places map[string]*place // by ID
	queued []*place
	holds  map[string][]*hold // by ID: its grant, and then each Attach
}

// hold is what the driver has granted or attached.
type hold struct {
	request  driver.Request
	grant    driver.Grant
	attached bool
	kept     bool // its release had End.Keep

	granted, renewed, ended workload.Moment // the last renewal, and the first Release or Leave
}

func newLedger(w *world, p *workload.Process, d driver.Driver) *ledger {
	return &ledger{Driver: d, world: w, process: p, places: map[string]*place{}, holds: map[string][]*hold{}}
}

// update calls f with the mutex held.
func (l *ledger) update(f func(now workload.Moment)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.world.runner.Now())
}

func (l *ledger) failf(format string, args ...any) {
	l.world.runner.Abort("contract", "%v "+format, append([]any{l.process}, args...)...)
}

// latestLocked returns nil if the process has never had that hold.
func (l *ledger) latestLocked(id string) *hold {
	holds := l.holds[id]
	if len(holds) == 0 {
		return nil
	}
	return holds[len(holds)-1]
}

func (l *ledger) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	p := &place{entered: time.Now(), ledger: l, request: r}
	l.update(func(workload.Moment) {
		if l.places[r.ID] != nil {
			l.failf("uses the ID %s twice", r.ID)
		}
		l.places[r.ID] = p
	})
	var err error
	p.remote, err = l.Driver.Enter(ctx, r)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (l *ledger) Renew(ctx context.Context, hs []driver.Hold) []error {
	var renewed []*hold
	var began workload.Moment
	l.update(func(now workload.Moment) {
		began = now
		for _, h := range hs {
			known := l.latestLocked(h.ID)
			switch {
			case known == nil:
				l.failf("renews %s, which it never got", h.ID)
				continue
			case known.ended != 0 && now-known.ended > sameInstant:
				l.failf("renews %s after its release", h.ID)
			}
			known.renewed = now
			renewed = append(renewed, known)
		}
	})
	errs := l.Driver.Renew(ctx, hs)
	for i, h := range renewed {
		if errs[i] == nil {
			l.world.votes.checkRenewal(h, began)
		}
	}
	return errs
}

func (l *ledger) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if workload.IsForceRelease(ctx) {
		return l.Driver.Release(ctx, h, end)
	}
	l.update(func(now workload.Moment) {
		known := l.latestLocked(h.ID)
		if known == nil {
			l.failf("releases %s, which it never got", h.ID)
			return
		}
		known.end(now)
		known.kept = known.kept || end.Keep > 0
	})
	err := l.Driver.Release(ctx, h, end)
	if err == nil && end.Keep > 0 {
		l.world.votes.checkKept(h)
	}
	return err
}

// end records a Release or Leave. h may be nil.
func (h *hold) end(now workload.Moment) {
	if h != nil && h.ended == 0 {
		h.ended = now
	}
}

func (l *ledger) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	began := l.world.runner.Now()
	g, err := l.Driver.(driver.Attacher).Attach(ctx, r)
	if err != nil {
		return g, err
	}
	h := &hold{request: r, grant: driver.Grant{Token: r.Token, Span: 1}, attached: true}
	l.update(func(now workload.Moment) {
		h.granted = now
		l.holds[r.ID] = append(l.holds[r.ID], h)
	})
	l.world.votes.checkAttach(h, began)
	return g, nil
}

// The other optional interfaces. Where the driver lacks one, the ledger does what the client would do without it.

func (l *ledger) Limits() driver.Limits { return driver.LimitsOf(l.Driver) }

func (l *ledger) Inspect(ctx context.Context, name string) (driver.Record, error) {
	began := l.world.runner.Now()
	r, err := l.Driver.(driver.Inspector).Inspect(ctx, name)
	for _, shown := range r.Holds {
		l.world.checkShownToken(shown.Hold, began)
	}
	return r, err
}

func (l *ledger) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return l.Driver.(driver.Inspector).List(ctx, prefix)
}

func (l *ledger) Detach(ctx context.Context, h driver.Hold) error {
	if d, ok := l.Driver.(driver.Detacher); ok {
		return d.Detach(ctx, h)
	}
	return nil
}

func (l *ledger) Resize(ctx context.Context, name string, limit int) error {
	if d, ok := l.Driver.(driver.Resizer); ok {
		return d.Resize(ctx, name, limit)
	}
	return errors.ErrUnsupported
}

func (l *ledger) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if d, ok := l.Driver.(driver.Watcher); ok {
		return d.Watch(ctx, name)
	}
	return nil, nil
}

// storingLedger is the ledger of a driver that is a driver.ResultStore.
type storingLedger struct {
	*ledger
	driver.ResultStore
}

// asDriver returns l, with the methods for results if its driver has them.
func (l *ledger) asDriver() driver.Driver {
	if store, ok := l.Driver.(driver.ResultStore); ok {
		return storingLedger{l, store}
	}
	return l
}

// place checks the rules of driver.Place. The mutex of the ledger guards it.
type place struct {
	entered time.Time
	ledger  *ledger
	request driver.Request
	remote  driver.Place

	busy     bool
	queuedAt workload.Moment // its first refusal, if it waits
	inDoubt  bool            // a Try has had an unknown outcome
	timedOut bool            // a Try has ended with its context, which the client may take for an unknown outcome
	leaving  bool
	left     bool
}

func (p *place) ordered() bool {
	return p.request.Kind == driver.Fair || p.request.Kind == driver.Leader
}

func (p *place) beginLocked() {
	if p.busy {
		p.ledger.failf("makes two calls at once for %s", p.request.ID)
	}
	p.busy = true
}

func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	l, id := p.ledger, p.request.ID
	var began workload.Moment
	l.update(func(now workload.Moment) {
		began = now
		p.beginLocked()
		switch {
		case p.leaving, l.holds[id] != nil:
			l.failf("calls Try for %s after a grant or Leave", id)
		case p.inDoubt && !(p.ordered() && p.queuedAt != 0):
			l.failf("calls Try for %s after an unknown outcome", id)
		}
	})
	g, err := p.remote.Try(ctx, span)
	h := &hold{request: p.request, grant: g}
	l.update(func(now workload.Moment) {
		p.busy = false
		p.timedOut = p.timedOut || err != nil && ctx.Err() != nil
		switch {
		case err == nil:
			h.granted = now
			l.holds[id] = append(l.holds[id], h)
			p.dequeueLocked(began)
		case !driver.Certain(err):
			p.inDoubt = true
			p.dequeueLocked(began)
		case errors.Is(err, driver.ErrHeld) && p.request.Wait && p.queuedAt == 0:
			p.queuedAt = now
			l.queued = append(l.queued, p)
		}
	})
	if err == nil {
		l.world.votes.checkGrant(h, began)
		l.world.checkTokens(h, p.entered)
	}
	return g, err
}

func (p *place) Leave(ctx context.Context) error {
	l, id := p.ledger, p.request.ID
	l.update(func(now workload.Moment) {
		p.beginLocked()
		p.leaving = true
		p.dequeueLocked(now)
		h := l.latestLocked(id)
		if h != nil && (!p.inDoubt && !p.timedOut || h.ended == 0) {
			l.failf("calls Leave for %s, which was granted", id)
		}
	})
	err := p.remote.Leave(ctx)
	l.update(func(workload.Moment) {
		p.busy = false
		p.left = p.left || err == nil
	})
	return err
}

// dequeueLocked ends the wait of p, and checks that the client has had no other contender for the name meanwhile.
func (p *place) dequeueLocked(until workload.Moment) {
	l := p.ledger
	i := slices.Index(l.queued, p)
	if i < 0 {
		return
	}
	l.queued = slices.Delete(l.queued, i, i+1)
	for _, other := range l.queued {
		same := other.request.Name == p.request.Name && other.request.Kind.Family() == p.request.Kind.Family()
		if same && !p.ordered() && !other.ordered() && until-max(p.queuedAt, other.queuedAt) > sameInstant {
			l.failf("has two contenders in the queue of %s: %s and %s", p.request.Name, p.request.ID, other.request.ID)
		}
	}
}
