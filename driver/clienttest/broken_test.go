package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// hooks are what a broken driver does otherwise than memlock.
type hooks struct {
	enter   func(d *bad, r *driver.Request)
	grant   func(r driver.Request, g *driver.Grant)
	deaf    bool                                                    // tells nobody that something has changed
	mute    bool                                                    // tells nobody that his hold is lost
	try     func(ctx context.Context, p *badPlace, err error) error // what it says when memlock says err
	stays   bool                                                    // it leaves no place
	rigid   bool                                                    // it resizes nothing
	renew   func(d *bad, hs []driver.Hold) []error
	release func(d *bad, h driver.Hold, end *driver.End) bool // false: it does nothing and says that all is well
	inspect func(r *driver.Record)
	close   func()

	dropsPuts bool // PutResult stores nothing
}

// bad is a memlock with something broken.
type bad struct {
	*memlock.Driver
	hooks
	id string

	lostConnections atomic.Int64 // idle connections that a Proxy has made useless
	latency         atomic.Int64 // the time.Duration that a Proxy adds in each direction
}

type badPlace struct {
	driver.Place
	d *bad
	r driver.Request

	granted bool
}

func (d *bad) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	asked := r
	if d.enter != nil {
		d.enter(d, &r)
	}
	r.Notify = func(s driver.Signal) {
		if !(d.deaf && s == driver.Changed || d.mute && s == driver.Lost) {
			asked.Notify(s)
		}
	}
	p, err := d.Driver.Enter(ctx, r)
	return &badPlace{Place: p, d: d, r: asked}, err
}

func (p *badPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	g, err := p.Place.Try(ctx, span)
	if err == nil && p.d.grant != nil {
		p.d.grant(p.r, &g)
	}
	if p.d.try != nil {
		err = p.d.try(ctx, p, err)
	}
	return g, err
}

func (p *badPlace) Leave(ctx context.Context) error {
	if p.d.stays {
		return nil
	}
	return p.Place.Leave(ctx)
}

func (d *bad) Resize(ctx context.Context, name string, limit int) error {
	if d.rigid {
		return nil
	}
	return d.Driver.Resize(ctx, name, limit)
}

func (d *bad) Renew(ctx context.Context, hs []driver.Hold) []error {
	if d.hooks.renew != nil {
		return d.hooks.renew(d, hs)
	}
	return d.Driver.Renew(ctx, hs)
}

func (d *bad) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if d.hooks.release != nil && !d.hooks.release(d, h, &end) {
		return nil
	}
	return d.Driver.Release(ctx, h, end)
}

func (d *bad) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Driver.Inspect(ctx, name)
	if d.inspect != nil {
		d.inspect(&r)
	}
	return r, err
}

func (d *bad) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if d.dropsPuts {
		return nil
	}
	return d.Driver.PutResult(ctx, name, value, keep)
}

func (d *bad) Close() error {
	if d.close != nil {
		d.close()
	}
	return d.Driver.Close()
}

// own gives each driver names of its own, as a backend does that is not shared, or a lock that is kept in the process.
func own(h driver.Hold, d *bad) driver.Hold {
	h.Name = d.id + h.Name
	return h
}

var private = hooks{
	enter: func(d *bad, r *driver.Request) { r.Hold = own(r.Hold, d) },
	renew: func(d *bad, hs []driver.Hold) []error {
		var mine []driver.Hold
		for _, h := range hs {
			mine = append(mine, own(h, d))
		}
		return d.Driver.Renew(context.Background(), mine)
	},
	release: func(d *bad, h driver.Hold, end *driver.End) bool {
		d.Driver.Release(context.Background(), own(h, d), *end)
		return false
	},
}

var (
	forgetsToken = hooks{
		grant:   func(r driver.Request, g *driver.Grant) { g.Token = 1 },
		release: byID,
		renew: func(d *bad, hs []driver.Hold) []error {
			for i := range hs {
				hs[i].Token = 0
			}
			return d.Driver.Renew(context.Background(), hs)
		},
	}
	neverExpires = hooks{
		enter: func(d *bad, r *driver.Request) { r.TTL *= 1000 },
		grant: func(r driver.Request, g *driver.Grant) { g.TTL = r.TTL },
	}
	promisesTooMuch = hooks{mute: true, grant: func(r driver.Request, g *driver.Grant) { g.TTL = 100 * r.TTL }}
	tellsNobody     = hooks{deaf: true}
	neverRenews     = hooks{renew: func(d *bad, hs []driver.Hold) []error { return make([]error, len(hs)) }}
	neverReleases   = hooks{release: func(*bad, driver.Hold, *driver.End) bool { return false }}
	recordsNothing  = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool {
		end.Keep, end.Value = 0, nil
		return true
	}}
	recordsForEver = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool {
		if end.Value != nil {
			end.Keep *= 1000
		}
		return true
	}}
	releasesAnybody = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool {
		r, _ := d.Driver.Inspect(context.Background(), h.Name)
		for _, o := range r.Holds {
			d.Driver.Release(context.Background(), o.Hold, *end)
		}
		return false
	}}
)

var (
	// saysHeld takes every failure for a refusal.
	saysHeld = hooks{try: func(_ context.Context, _ *badPlace, err error) error {
		if err != nil && !errors.Is(err, driver.ErrHeld) {
			return &driver.HeldError{}
		}
		return err
	}}
	// fails takes every refusal for a failure.
	fails = hooks{try: func(_ context.Context, _ *badPlace, err error) error {
		if errors.Is(err, driver.ErrHeld) {
			return errors.New("busy")
		}
		return err
	}}
	failsReads = hooks{try: func(_ context.Context, p *badPlace, err error) error {
		if p.r.Kind == driver.Read {
			return errors.New("busy")
		}
		return err
	}}
	deafToContexts = hooks{try: func(ctx context.Context, _ *badPlace, err error) error {
		if ctx.Err() != nil {
			time.Sleep(time.Minute)
		}
		return err
	}}
	leavesNothing = hooks{stays: true}
	oneAtATime    = hooks{enter: func(d *bad, r *driver.Request) {
		switch r.Kind {
		case driver.Read:
			r.Kind = driver.Write
		case driver.Permits:
			r.Limit = 1
		}
	}}
	// forgetful does not know a request again that it has granted, and takes its own hold for somebody else's.
	forgetful = hooks{try: func(_ context.Context, p *badPlace, err error) error {
		if err == nil && p.granted {
			return &driver.HeldError{}
		}
		p.granted = p.granted || err == nil
		return err
	}}
	keepsNothing = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool { end.Keep = 0; return true }}
	hidesLimit   = hooks{grant: func(r driver.Request, g *driver.Grant) { g.Limit = 0 }}
	keepsAll     = hooks{enter: neverExpires.enter, grant: neverExpires.grant, release: neverReleases.release,
		stays: true}
	alwaysKeeps = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool {
		end.Keep = max(end.Keep, time.Hour)
		return true
	}}
	halfUsed     = hooks{grant: func(r driver.Request, g *driver.Grant) { g.Sent = g.Sent.Add(-r.TTL / 2) }}
	cannotResize = hooks{rigid: true}
	hidesLoss    = hooks{mute: true}
)

func byID(d *bad, h driver.Hold, end *driver.End) bool {
	h.Token, end.Last = 0, 0
	d.Driver.Release(context.Background(), h, *end)
	return false
}

// mutants are the drivers that each case must fail, besides one that shares nothing with the other clients.
var mutants = map[string]map[string]hooks{
	"exclusion/one at a time":          {"gives every holder the token 1": forgetsToken},
	"exclusion/try":                    {"never releases": neverReleases},
	"waiting/an unlock wakes":          {"tells nobody": tellsNobody},
	"overload/with deadlines":          {"never releases": neverReleases},
	"overload/with cancellations":      {"never releases": neverReleases},
	"overload/with cancelled work":     {"never releases": neverReleases},
	"overload/with a plain Lock":       {"never releases": neverReleases},
	"overload/of segments":             {"never releases": neverReleases},
	"overload/of All":                  {"never releases": neverReleases},
	"overload/All after a busy lock":   {"never releases": neverReleases},
	"overload/at a high latency":       {"grants half of the TTL as used": halfUsed},
	"loss/in time":                     {"never expires": neverExpires, "trusts too long": promisesTooMuch},
	"loss/of a reader":                 {"trusts too long": promisesTooMuch},
	"loss/told by Do":                  {"trusts too long": promisesTooMuch},
	"loss/never while renewed":         {"says that it renewed": neverRenews},
	"close/waits for Unlock":           {"never releases": neverReleases},
	"close/waits after MaxHold":        {"never releases": neverReleases},
	"close/names what is left":         {"never expires": neverExpires},
	"all/a failed try keeps none":      {"never releases": neverReleases},
	"all/one lost ends the work":       {"trusts too long": promisesTooMuch},
	"election/one stop for each start": {"trusts too long": promisesTooMuch},
	"election/resigning passes on":     {"never releases": neverReleases},
	"election/draining":                {"says that it renewed": neverRenews},
	"election/draining, with a limit":  {"never expires": neverExpires},
	"fence/a late write": {"gives every holder the token 1": forgetsToken,
		"never expires": neverExpires},
	"fence/readers":                             {"gives every holder the token 1": forgetsToken},
	"once/many callers, one run":                {"records nothing": recordsNothing},
	"once/an error is not recorded":             {"records nothing": recordsNothing},
	"once/a crash before the record":            {"gives every holder the token 1": forgetsToken},
	"once/a paused run cannot overwrite":        {"records nothing": recordsNothing},
	"once/a success after a loss":               {"records nothing": recordsNothing},
	"once/for a window":                         {"records for ever": recordsForEver},
	"schedule/one run for each tick":            {"records nothing": recordsNothing},
	"schedule/an error counts as a run":         {"records nothing": recordsNothing},
	"fault/busy means busy":                     {"says held when it does not know": saysHeld},
	"fault/an end without a response":           {"goes on when the context has ended": deafToContexts},
	"fault/a dead connection":                   {"leaves no place": leavesNothing},
	"fault/after a restart":                     {"never releases": neverReleases},
	"fault/one for many":                        {"leaves no place": leavesNothing},
	"fault/in line":                             {"tells nobody": tellsNobody},
	"fault/the turn in a fair line":             {"forgets a request": forgetful},
	"fault/the turn of a candidate":             {"forgets a request": forgetful},
	"fault/a wait without a response":           {"leaves no place": leavesNothing},
	"fault/an old refusal":                      {"tells nobody": tellsNobody},
	"fault/later than the TTL":                  {"keeps what nobody has": keepsAll},
	"waiting/busy while others give up":         {"takes a refusal for a failure": fails},
	"waiting/what is free is had at once":       {"lets in one at a time": oneAtATime},
	"waiting/a try for permits among Locks":     {"takes a refusal for a failure": fails},
	"waiting/a try to write among readers":      {"fails every read": failsReads},
	"inspect/who waits":                         {"counts each waiter twice": {inspect: func(r *driver.Record) { r.Waiters *= 2 }}},
	"told/a result that was found":              {"records nothing": recordsNothing},
	"told/an inner lease left behind":           {"never releases": neverReleases},
	"told/who is in the way":                    {"keeps nothing": keepsNothing},
	"option/time to stop":                       {"trusts too long": promisesTooMuch},
	"option/a minimum":                          {"keeps nothing": keepsNothing},
	"option/no wait for the release":            {"keeps every name": alwaysKeeps},
	"option/no minimum after a rollback":        {"keeps every name": alwaysKeeps},
	"option/no minimum for a failed Once":       {"keeps every name": alwaysKeeps},
	"fault/unavailable":                         {"takes a refusal for a failure": fails},
	"loss/with blocked callbacks":               {"trusts too long": promisesTooMuch},
	"once/a result that is too large":           {"records nothing": recordsNothing},
	"job/history":                               {"stores no history": {dropsPuts: true}},
	"job/pause and rerun":                       {"stores no pause": {dropsPuts: true}},
	"job/attempts":                              {"stores no history": {dropsPuts: true}},
	"schedule/a restart":                        {"records nothing": recordsNothing},
	"schedule/a tick that is stored as a mutex": {"keeps nothing": keepsNothing},
	"limit/two at once":                         {"hides the limit": hidesLimit},
	"limit/changed on purpose":                  {"resizes nothing": cannotResize},
	"all/inside another lock":                   {"never releases": neverReleases},
	"schedule/by another scheduler":             {"records nothing": recordsNothing},
	"inspect/a thief is heard":                  {"tells nobody of a loss": hidesLoss},
	"inspect/steal":                             {"never releases": neverReleases, "releases whoever holds": releasesAnybody},
}

// alone are the cases that say nothing about other clients.
var alone = map[string]bool{
	"overload/All after a busy lock":        true,
	"overload/with deadlines":               true,
	"overload/with cancellations":           true,
	"overload/with cancelled work":          true,
	"overload/with a plain Lock":            true,
	"overload/of segments":                  true,
	"overload/of All":                       true,
	"overload/at a high latency":            true,
	"loss/with blocked callbacks":           true,
	"option/no minimum for a failed Once":   true,
	"loss/told by Do":                       true,
	"close/names what is left":              true,
	"once/a crash before the record":        true,
	"waiting/what is free is had at once":   true,
	"waiting/a try for permits among Locks": true,
	"waiting/a try to write among readers":  true,
	"fault/busy means busy":                 true,
	"fault/an end without a response":       true,
	"fault/a dead connection":               true,
	"fault/after a restart":                 true,
	"fault/one for many":                    true,
	"job/attempts":                          true,
	"job/pause and rerun":                   true,
	"fault/later than the TTL":              true,
	"told/who is in the way":                true,
}

// harness opens drivers with the given faults. freeze and kill do nothing.
func harness(h hooks) clienttest.Harness {
	var mu sync.Mutex
	stores := map[testing.TB]*memlock.Driver{}
	n := 0
	return clienttest.Harness{
		Open: func(t testing.TB) driver.Driver {
			mu.Lock()
			defer mu.Unlock()
			if stores[t] == nil {
				stores[t] = memlock.New()
			}
			n++
			return &bad{Driver: stores[t].Share(), hooks: h, id: fmt.Sprint("process ", n, ": ")}
		},
		Kinds:  testkit.AllKinds,
		Bubble: synctest.Test,
		Slack:  time.Second,
		Lost:   true,
		Freeze: func(testing.TB) func() { return func() {} },
		Kill:   func(testing.TB) func() { return func() {} },
	}
}

// A backend that has nothing but mutexes keeps all promises that need no more.
func TestMutexesOnly(t *testing.T) {
	h := harness(hooks{enter: func(d *bad, r *driver.Request) {
		if r.Kind != driver.Exclusive {
			r.Kind = 0 // which is unsupported
		}
	}})
	h.Kinds = []driver.Kind{driver.Exclusive}
	h.Freeze, h.Kill = nil, nil
	clienttest.Run(t, withProxy(h))
}

// Every case fails for a backend that the clients do not share, and for what else is listed for it, and prints the
// promise.
func TestEveryCaseCanFail(t *testing.T) {
	known := map[string]bool{}
	for _, cs := range clienttest.Cases() {
		known[cs.String()] = true
		broken := map[string]hooks{"shares nothing": private}
		switch {
		case cs.Area == "server":
			broken = map[string]hooks{"answers although it is down": {}}
		case alone[cs.String()]:
			broken = map[string]hooks{}
		}
		maps.Copy(broken, mutants[cs.String()])
		if len(broken) == 0 {
			t.Errorf("no broken driver for %s", cs)
		}
		for fault, h := range broken {
			t.Run(cs.String()+"/"+fault, func(t *testing.T) {
				hs := harness(h)
				switch cs.Area {
				case "unsupported":
					hs.Kinds = nil // although the driver has all of them
				case "outage":
					hs.Freeze = nil // the case then stalls the link
				case "renewal":
					hs = withProxy(hs)
				}
				rec := check(t, cs, hs)
				if !rec.Failed() {
					t.Fatalf("a backend that %s passes: %s", fault, cs.Sentence)
				}
				if said := rec.Text(); !strings.Contains(said, cs.Sentence) {
					t.Errorf("the failure does not print the promise:\n%s", said)
				} else {
					t.Log(said)
				}
			})
		}
	}
	for name := range mutants {
		if !known[name] {
			t.Errorf("a broken driver for %q, but there is no such case", name)
		}
	}
}

// On a busy machine two clients may hear that the first tick was run when the second one is over. A tick whose client
// dies is then lost to them, which is no fault of the backend.
func TestLateForTheTick(t *testing.T) {
	begun := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // as in every bubble
	h := harness(hooks{try: func(_ context.Context, _ *badPlace, err error) error {
		if errors.Is(err, driver.ErrDone) && time.Since(begun) < time.Second {
			time.Sleep(2200 * time.Millisecond)
		}
		return err
	}})
	for _, cs := range clienttest.Cases() {
		if cs.String() == "schedule/one run for each tick" {
			if rec := check(t, cs, h); rec.Failed() {
				t.Error(rec.Text())
			}
		}
	}
}

// check runs one case in a bubble of its own and records what it says instead of failing t.
func check(t *testing.T, cs clienttest.Case, h clienttest.Harness) (rec *suite.Recorder) {
	synctest.Test(t, func(t *testing.T) {
		rec = suite.Record(t, func(t testing.TB) { cs.Check(t, h) })
		time.Sleep(time.Hour) // what a broken driver still does
	})
	return rec
}
