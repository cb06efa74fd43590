package broken

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// hooks are a mutant's deviations from memlock. A nil hook means correct behavior.
type hooks struct {
	rename func(driver.Hold) string // the backend's name for a hold
	byID   bool                     // the token of a Hold is ignored

	enter        func(r *driver.Request) // modifies the request
	try          func(p *place, ctx context.Context, span int) (driver.Grant, error)
	leave        func(p *place, ctx context.Context) error
	filterSignal func(p *place, s driver.Signal) bool // false: the signal is dropped
	renew        func(d *proxy, ctx context.Context, hs []driver.Hold) []error
	release      func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error
	close        func(d *proxy) error
	examine      func(d *proxy, found []driver.Finding) []driver.Finding
	inspect      func(d *proxy, ctx context.Context, name string) (driver.Record, error)
	list         func(d *proxy, ctx context.Context, prefix string) iter.Seq2[driver.Record, error]
	watch        func(d *proxy, ctx context.Context, name string) (<-chan struct{}, error)
	attach       func(d *proxy, ctx context.Context, r driver.Request) (driver.Grant, error)
	resize       func(d *proxy, ctx context.Context, name string, limit int) error
	raise        func(d *proxy, ctx context.Context, h driver.Hold, token int64) error
	detach       func(d *proxy, ctx context.Context, h driver.Hold) error
	dead         func(p *place) bool // false: the backend does not notice that the place's process was killed

	results resultHooks

	// What a call that waits for an unresponsive backend ignores.
	ignoresContext, ignoresTTL, ignoresClose bool

	timeoutAs   error // the error that a timeout is reported as
	sentLate    bool  // a grant counts from its response
	plainDenial bool  // a denial is not reported as ErrDenied
}

func (h hooks) denied() error {
	if h.plainDenial {
		return errors.New("broken: WRONGPASS")
	}
	return driver.ErrDenied
}

// backend is a memlock that can stop responding.
type backend struct {
	*memlock.Driver
	hooks hooks

	mu      sync.Mutex
	drivers []*proxy
	stalled chan struct{} // closed when the backend responds again; nil: not stalled
}

// stall makes the backend accept requests without responding.
func (s *backend) stall() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ch := make(chan struct{})
	s.stalled = ch
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stalled = nil
		close(ch)
	})
}

func (s *backend) open() *proxy {
	d := &proxy{Driver: s.Share(), s: s, hooks: s.hooks, closed: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drivers = append(s.drivers, d)
	return d
}

// places returns those of all drivers.
func (s *backend) places() (all []*place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.drivers {
		d.mu.Lock()
		all = append(all, d.places...)
		d.mu.Unlock()
	}
	return all
}

var errNoResponse = errors.New("broken: no response from the backend")

// proxy is one driver of a backend.
type proxy struct {
	*memlock.Driver
	s     *backend
	hooks hooks

	once   sync.Once
	closed chan struct{}

	mu       sync.Mutex
	places   []*place
	detached map[string]bool // by ID
}

// kill ends the process of d, and the backend learns of it at once.
func (d *proxy) kill() {
	d.mu.Lock()
	places := slices.Clone(d.places)
	d.mu.Unlock()
	noticed := true
	for _, p := range places {
		if d.detached[p.r.ID] {
			continue
		}
		if d.hooks.dead != nil && !d.hooks.dead(p) {
			noticed = false
			continue
		}
		if p.granted {
			d.Driver.Release(context.Background(), driver.Hold{Name: p.r.Name, Kind: p.r.Kind, ID: p.r.ID},
				driver.End{})
		} else {
			p.Place.Leave(context.Background())
		}
	}
	if !noticed { // memlock would skip the waiters of a closed driver.
		d.Break(driver.ErrClosed)
		return
	}
	d.Close()
}

// Detach lets a hold outlive this process.
func (d *proxy) Detach(ctx context.Context, h driver.Hold) error {
	if d.hooks.detach != nil {
		return d.hooks.detach(d, ctx, h)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.detached == nil {
		d.detached = make(map[string]bool)
	}
	d.detached[h.ID] = true
	return nil
}

// awaitResponse waits for the response to a request that the backend has already applied.
func (d *proxy) awaitResponse(ctx context.Context, ttl time.Duration) error {
	d.s.mu.Lock()
	stalled := d.s.stalled
	d.s.mu.Unlock()
	if stalled == nil {
		return nil
	}
	done, closed := ctx.Done(), d.closed
	if d.hooks.ignoresContext {
		done = nil
	}
	if d.hooks.ignoresClose {
		closed = nil
	}
	if d.hooks.ignoresTTL || ttl <= 0 {
		ttl = time.Hour
	}
	t := time.NewTimer(ttl)
	defer t.Stop()
	select {
	case <-stalled:
		return nil
	case <-done:
	case <-closed:
	case <-t.C:
	}
	if d.hooks.timeoutAs != nil {
		return d.hooks.timeoutAs
	}
	return errNoResponse
}

// stored returns the hold as the backend knows it.
func (d *proxy) stored(h driver.Hold) driver.Hold {
	if d.hooks.rename != nil {
		h.Name = d.hooks.rename(h)
	}
	if d.hooks.byID {
		h.Token = 0
	}
	return h
}

func (d *proxy) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	p := &place{d: d, asked: r}
	r.Hold = d.stored(r.Hold)
	if d.hooks.enter != nil {
		d.hooks.enter(&r)
	}
	r.Notify = p.notify
	p.r = r
	inner, err := d.Driver.Enter(ctx, r)
	if err != nil {
		return nil, err
	}
	p.Place = inner
	d.mu.Lock()
	defer d.mu.Unlock()
	d.places = append(d.places, p)
	return p, nil
}

func (d *proxy) Renew(ctx context.Context, hs []driver.Hold) []error {
	inner := make([]driver.Hold, len(hs))
	var ttl time.Duration
	for i, h := range hs {
		inner[i] = d.stored(h)
		ttl = h.TTL
	}
	renew := d.hooks.renew
	if renew == nil {
		renew = func(d *proxy, ctx context.Context, hs []driver.Hold) []error { return d.Driver.Renew(ctx, hs) }
	}
	errs := renew(d, ctx, inner)
	if err := d.awaitResponse(ctx, ttl); err != nil {
		for i := range errs {
			errs[i] = err
		}
	}
	return errs
}

func (d *proxy) Release(ctx context.Context, h driver.Hold, end driver.End) (err error) {
	if h = d.stored(h); d.hooks.release != nil {
		err = d.hooks.release(d, ctx, h, end)
	} else {
		err = d.Driver.Release(ctx, h, end)
	}
	if silent := d.awaitResponse(ctx, h.TTL); silent != nil {
		return silent
	}
	return err
}

func (d *proxy) Close() error {
	d.once.Do(func() { close(d.closed) })
	if d.hooks.close != nil {
		return d.hooks.close(d)
	}
	return d.Driver.Close()
}

func (d *proxy) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if d.hooks.inspect != nil {
		return d.hooks.inspect(d, ctx, name)
	}
	return d.Driver.Inspect(ctx, name)
}

func (d *proxy) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	if d.hooks.list != nil {
		return d.hooks.list(d, ctx, prefix)
	}
	return d.Driver.List(ctx, prefix)
}

func (d *proxy) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if d.hooks.watch != nil {
		return d.hooks.watch(d, ctx, name)
	}
	return d.Driver.Watch(ctx, name)
}

func (d *proxy) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if r.Hold = d.stored(r.Hold); d.hooks.attach != nil {
		return d.hooks.attach(d, ctx, r)
	}
	return d.Driver.Attach(ctx, r)
}

func (d *proxy) Resize(ctx context.Context, name string, limit int) error {
	if d.hooks.resize != nil {
		return d.hooks.resize(d, ctx, name, limit)
	}
	return d.Driver.Resize(ctx, name, limit)
}

func (d *proxy) Raise(ctx context.Context, h driver.Hold, token int64) error {
	if h = d.stored(h); d.hooks.raise != nil {
		return d.hooks.raise(d, ctx, h, token)
	}
	return d.Driver.Raise(ctx, h, token)
}

// place wraps a place of memlock. Calls on it do not overlap, but signals arrive concurrently.
type place struct {
	driver.Place
	d     *proxy
	asked driver.Request // by the suite
	r     driver.Request // of memlock

	granted, left bool
	err           error     // of the last Try
	first         time.Time // Try
	refused       time.Time

	mu    sync.Mutex
	heard map[driver.Signal]int
}

func (p *place) Try(ctx context.Context, span int) (g driver.Grant, err error) {
	if p.first.IsZero() {
		p.first = time.Now()
	}
	if p.d.hooks.try != nil {
		g, err = p.d.hooks.try(p, ctx, span)
	} else {
		g, err = p.Place.Try(ctx, span)
	}
	if silent := p.d.awaitResponse(ctx, p.r.TTL); silent != nil {
		g, err = driver.Grant{}, silent
		if p.d.hooks.try != nil && errors.Is(p.err, driver.ErrHeld) {
			err = p.err // The mutant misreports a timeout.
		}
	}
	if err == nil && p.d.hooks.sentLate {
		g.Sent = driver.Now()
	}
	p.granted, p.err = err == nil, err
	if err != nil {
		p.mu.Lock()
		p.refused = time.Now()
		p.mu.Unlock()
	}
	return g, err
}

func (p *place) Leave(ctx context.Context) (err error) {
	if p.d.hooks.leave != nil {
		err = p.d.hooks.leave(p, ctx)
	} else {
		err = p.Place.Leave(ctx)
	}
	p.left = p.left || err == nil
	if silent := p.d.awaitResponse(ctx, p.r.TTL); silent != nil {
		return silent
	}
	return err
}

func (p *place) notify(s driver.Signal) {
	p.mu.Lock()
	if p.heard == nil {
		p.heard = map[driver.Signal]int{}
	}
	p.heard[s]++
	p.mu.Unlock()
	if p.d.hooks.filterSignal == nil || p.d.hooks.filterSignal(p, s) {
		p.asked.Notify(s)
	}
}

// times returns how often a signal arrived for the place, dropped or not.
func (p *place) times(s driver.Signal) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heard[s]
}

// find returns the living hold with the ID that h has, or, with by "", any hold of the name.
func (d *proxy) find(name, id string) (driver.Hold, bool) {
	r, _ := d.s.Driver.Inspect(context.Background(), name)
	for _, h := range r.Holds {
		if id == "" || h.ID == id {
			return h.Hold, true
		}
	}
	return driver.Hold{}, false
}

// evict ends every hold of the name, as its own process would.
func (d *proxy) evict(name string) {
	for h, ok := d.find(name, ""); ok; h, ok = d.find(name, "") {
		if d.Driver.Release(context.Background(), h, driver.End{}) != nil {
			return
		}
	}
}

func (d *proxy) Examine(ctx context.Context, ttl time.Duration) []driver.Finding {
	found := d.Driver.Examine(ctx, ttl)
	if d.hooks.examine != nil {
		return d.hooks.examine(d, found)
	}
	return found
}
