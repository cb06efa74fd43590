package clienttest_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
)

// These are the broken drivers of the cases of progress. Each excludes correctly.

func init() {
	split := map[string]hooks{"reports a split vote as held": splitsVotes(), "takes a refusal for a failure": fails}
	maps.Copy(mutants, map[string]map[string]hooks{
		"winner/among simultaneous tries": split,
		"winner/a reader or a writer":     split,
		"winner/for the last permits":     split,
		"winner/of several names":         split,
		"winner/of a tick":                split,
		"winner/all who fit":              {"lets in one at a time": oneAtATime},
		"winner/after its own Unlock":     {"releases after it has returned": releasesLate},
		"outage/calls return in time": {
			"acquires when the context has ended": deafToContexts,
			"releases when the context has ended": releasesSlowly,
			"closes slowly":                       closesSlowly,
			"leaves a goroutine for each request": leaksGoroutines,
		},
		"renewal/after connections were dropped": {"tries each idle connection": triesDeadConnections},
		"renewal/under load on other names":      {"queues renewals behind acquisitions": oneConnection()},
		"renewal/among other holders":            {"lets acquisitions win every conflict": losesConflicts()},
		"renewal/beside a busy queue":            {"lets waiters win every conflict": losesToWaiters()},
		"expiry/dead candidates":                 {"waits for each dead candidate": waitsForEach()},
		"waiting/beside a loop": {
			"lets the last holder win every conflict":   favorsLastHolder(),
			"lets acquisitions win against any release": releasesLast(),
		},
		"expiry/free or shown as held": {
			"hides a hold that still blocks":   hidesExpired,
			"keeps the kind of a dead holder":  keepsKind(),
			"neither expires nor releases any": keepsAll,
		},
	})
	for _, name := range []string{"winner/all who fit", "winner/after its own Unlock", "outage/calls return in time",
		"renewal/after connections were dropped", "renewal/under load on other names", "renewal/among other holders",
		"renewal/beside a busy queue", "waiting/beside a loop", "expiry/free or shown as held"} {
		alone[name] = true
	}
}

// withProxy adds a proxy to h. It only tells the driver its latency, and that its idle connections are lost.
func withProxy(h clienttest.Harness) clienttest.Harness {
	h.OpenProxied = func(t testing.TB) (driver.Driver, clienttest.Proxy) {
		d := h.Open(t).(*bad)
		return d, proxy{d}
	}
	return h
}

type proxy struct{ d *bad }

func (p proxy) Delay(d time.Duration) { p.d.latency.Store(int64(d)) }
func (p proxy) Forget()               { p.d.lostConnections.Store(16) }

var (
	releasesLate = hooks{release: func(d *bad, h driver.Hold, end *driver.End) bool {
		time.AfterFunc(time.Millisecond, func() { d.Driver.Release(context.Background(), h, *end) })
		return false
	}}
	// releasesSlowly is slow only after the set-up of the case, which takes less than 100 ms.
	releasesSlowly = hooks{release: func(*bad, driver.Hold, *driver.End) bool {
		if time.Since(bubbleStart) > 100*time.Millisecond {
			time.Sleep(time.Minute)
		}
		return true
	}}
	closesSlowly    = hooks{close: func() { time.Sleep(20 * time.Second) }}
	leaksGoroutines = hooks{try: func(ctx context.Context, _ *badPlace, err error) error {
		if ctx.Err() != nil {
			go time.Sleep(time.Minute)
		}
		return err
	}}
	triesDeadConnections = hooks{renew: func(d *bad, hs []driver.Hold) []error {
		if d.lostConnections.Add(-1) >= 0 {
			time.Sleep(3 * time.Second)
			return slices.Repeat([]error{context.DeadlineExceeded}, len(hs))
		}
		return d.Driver.Renew(context.Background(), hs)
	}}
	// hidesExpired shows a hold as expired after its TTL, but keeps it for longer.
	hidesExpired = hooks{enter: neverExpires.enter, grant: neverExpires.grant, inspect: func(r *driver.Record) {
		r.Holds = slices.DeleteFunc(r.Holds, func(h driver.HeldBy) bool { return h.TTL-h.Remaining > h.TTL/1000 })
	}}
)

var bubbleStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// memory is what a broken backend remembers. The names of the cases are random, so they can share it.
type memory[K comparable, V any] struct {
	mu     sync.Mutex
	values map[K]V
}

// update replaces the value of key by the result of f, and returns that.
func (m *memory[K, V]) update(key K, f func(V) V) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[K]V{}
	}
	m.values[key] = f(m.values[key])
	return m.values[key]
}

func (m *memory[K, V]) get(key K) V { return m.update(key, func(v V) V { return v }) }

func (m *memory[K, V]) set(key K, v V) { m.update(key, func(V) V { return v }) }

// splitsVotes refuses all requests for a name that arrive within a millisecond of each other.
func splitsVotes() hooks {
	var requests memory[string, int]
	return hooks{try: func(ctx context.Context, p *badPlace, err error) error {
		before := requests.update(p.r.Name, func(n int) int { return n + 1 })
		time.Sleep(time.Millisecond)
		if err == nil && (before > 1 || requests.get(p.r.Name) > before) {
			p.Leave(ctx)
			err = &driver.HeldError{}
		}
		time.Sleep(time.Millisecond)
		requests.set(p.r.Name, 0)
		return err
	}}
}

// oneConnection serves the acquisitions and renewals of a driver in order of arrival, five per round trip.
func oneConnection() hooks {
	var busyUntil memory[*bad, time.Time]
	wait := func(d *bad) {
		time.Sleep(time.Until(busyUntil.update(d, func(t time.Time) time.Time {
			return time.Now().Add(max(time.Until(t), 0) + time.Duration(2*d.latency.Load()/5))
		})))
	}
	return hooks{
		enter: func(d *bad, _ *driver.Request) { wait(d) },
		renew: func(d *bad, hs []driver.Hold) []error {
			wait(d)
			return d.Driver.Renew(context.Background(), hs)
		},
	}
}

// losesConflicts fails a renewal if its name was acquired in the last 200 ms.
func losesConflicts() hooks {
	var acquired memory[string, time.Time]
	return hooks{
		grant: func(r driver.Request, _ *driver.Grant) { acquired.set(r.Name, time.Now()) },
		renew: func(d *bad, hs []driver.Hold) []error {
			if time.Since(acquired.get(hs[0].Name)) < 200*time.Millisecond {
				return slices.Repeat([]error{errors.New("conflict")}, len(hs))
			}
			return d.Driver.Renew(context.Background(), hs)
		},
	}
}

// losesToWaiters fails a renewal if a request for the name was refused a short time ago.
func losesToWaiters() hooks {
	var refused memory[string, time.Time]
	return hooks{
		try: func(_ context.Context, p *badPlace, err error) error {
			if errors.Is(err, driver.ErrHeld) {
				refused.set(p.r.Name, time.Now())
			}
			return err
		},
		renew: func(d *bad, hs []driver.Hold) []error {
			if time.Since(refused.get(hs[0].Name)) < hs[0].TTL/2 {
				return slices.Repeat([]error{errors.New("conflict")}, len(hs))
			}
			return d.Driver.Renew(context.Background(), hs)
		},
	}
}

// favorsLastHolder grants a name only to the driver that has had it before.
func favorsLastHolder() hooks {
	var last memory[string, *bad]
	return hooks{try: func(ctx context.Context, p *badPlace, err error) error {
		if d := last.get(p.r.Name); d != nil && d != p.d {
			p.Place.Leave(ctx)
			return &driver.HeldError{Ahead: -1, Again: time.Second}
		}
		last.set(p.r.Name, p.d)
		return err
	}}
}

// releasesLast delays the release of a permit by two seconds unless its driver was the first to use the name.
func releasesLast() hooks {
	var first memory[string, *bad]
	return hooks{
		enter: func(d *bad, r *driver.Request) { first.update(r.Name, func(old *bad) *bad { return cmp.Or(old, d) }) },
		release: func(d *bad, h driver.Hold, _ *driver.End) bool {
			if h.Kind == driver.Permits && first.get(h.Name) != d {
				time.Sleep(2 * time.Second)
			}
			return true
		},
	}
}

// waitsForEach delays a grant by a second for each waiter that was once ahead of it.
func waitsForEach() hooks {
	var ahead memory[string, int]
	return hooks{try: func(_ context.Context, p *badPlace, err error) error {
		if held, ok := errors.AsType[*driver.HeldError](err); ok {
			ahead.update(p.r.ID, func(n int) int { return max(n, held.Ahead) })
		}
		if err == nil {
			time.Sleep(time.Duration(ahead.get(p.r.ID)) * time.Second)
		}
		return err
	}}
}

// keepsKind refuses another kind than that of the last hold, unless that hold was released.
func keepsKind() hooks {
	var kinds memory[string, driver.Kind]
	return hooks{
		try: func(_ context.Context, p *badPlace, err error) error {
			if have := kinds.get(p.r.Name); have != 0 && have != p.r.Kind.Family() {
				return &driver.MismatchError{Have: have, Want: p.r.Kind}
			}
			kinds.set(p.r.Name, p.r.Kind.Family())
			return err
		},
		release: func(_ *bad, h driver.Hold, _ *driver.End) bool {
			kinds.set(h.Name, 0)
			return true
		},
	}
}
