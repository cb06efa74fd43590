package records_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func open(t *testing.T, s records.Store, o records.Options) (*pawl.Client, *records.Driver) {
	o.Logger = slog.New(slog.DiscardHandler)
	d := records.New(s, o)
	c := pawl.New(d)
	t.Cleanup(func() { c.Close(); d.Close() })
	return c, d
}

func ahead(m *memory, d time.Duration) *server {
	return &server{memory: m, ahead: func() time.Duration { return d }}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestClockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMemory(), t.Context()
		holder, _ := open(t, ahead(m, 0), records.Options{})
		defer must(holder.Mutex("m").Lock(ctx)).Unlock()
		defer must(holder.Election("e").Campaign(ctx, "")).Unlock()
		other := func(by, skew time.Duration) *pawl.Client {
			c, _ := open(t, ahead(m, by), records.Options{Skew: skew})
			return c
		}
		refused := func(what string, wait time.Duration, f func(context.Context) (*pawl.Lease, error)) {
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			if _, err := f(ctx); err == nil {
				t.Fatalf("VIOLATION: %s acquired a held lock", what)
			}
		}
		refused("a TryLock without timestamps", time.Minute, other(time.Hour, -1).Mutex("m").TryLock)
		refused("a TryLock within the skew", time.Minute, other(4*time.Second, 0).Mutex("m").TryLock)
		refused("a long Lock", 2*time.Minute, other(time.Hour, 0).Mutex("m").Lock)
		refused("a TryLock of another kind", time.Minute, other(time.Hour, 0).Mutex("e").TryLock)
		refused("a short campaign", time.Second, func(ctx context.Context) (*pawl.Lease, error) {
			return other(time.Hour, 0).Election("e").Campaign(ctx, "")
		})

		s := ahead(m, 0)
		c, _ := open(t, s, records.Options{})
		must(c.Inspect(ctx, "unused"))
		s.ahead = func() time.Duration { return time.Hour }
		refused("a TryLock after contradictory readings", time.Minute, c.Mutex("m").TryLock)

		_, sweeper := open(t, ahead(m, 24*time.Hour), records.Options{})
		for range 3 {
			if must(sweeper.Sweep(ctx)) > 0 {
				t.Fatal("VIOLATION: cleanup deleted a held lock")
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMemory(), t.Context()
		m.set("other", []byte("not pawl's"))
		_, d := open(t, ahead(m, 0), records.Options{})
		must(must(d.Enter(ctx, driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Exclusive, Name: "dead", ID: "a:1", Permits: 1, TTL: time.Minute}})).Try(ctx, 1))
		c, _ := open(t, ahead(m, 0), records.Options{})
		first := must(c.Mutex("x").Lock(ctx))
		first.Unlock()
		time.Sleep(2 * time.Hour)
		if keys := m.keys(); len(keys) != 1 || keys[0] != "other" {
			t.Fatalf("left after cleanup: %v", keys)
		}
		next := must(c.Mutex("x").Lock(ctx))
		if next.Unlock(); next.Token() <= first.Token() {
			t.Errorf("VIOLATION: token %d follows %d", next.Token(), first.Token())
		}
	})
}

func TestUnreadableRecord(t *testing.T) {
	for _, content := range []string{"", "null", "{}", "text", `{"pawl":2}`,
		`{"pawl":1,"name":"y","nonce":"n"}`, `{"pawl":1,"name":"x","nonce":"n","holds":[{"id":"a:1"}]}`} {
		m := newMemory()
		m.set("x", append([]byte{}, content...))
		c, _ := open(t, ahead(m, 0), records.Options{})
		if _, err := c.Mutex("x").TryLock(t.Context()); !errors.Is(err, driver.ErrInvalid) || string(m.get("x")) != content {
			t.Errorf("VIOLATION: the record %q gave %v and is now %q", content, err, m.get("x"))
		}
	}
}

func TestLateCopyAndThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late func() error
		var notBefore time.Time
		s := &server{memory: newMemory(), intercept: func(_ context.Context, verb string, send func() error) error {
			if time.Now().Before(notBefore) {
				t.Errorf("a %s ignored Retry-After", verb)
			}
			if verb == "put" && late == nil {
				late, notBefore = send, time.Now().Add(time.Second)
				return &records.ThrottledError{RetryAfter: time.Second, Unknown: true, Err: errors.New("503")}
			}
			return send()
		}}
		_, d := open(t, s, records.Options{Retention: -1})
		p := must(d.Enter(t.Context(), driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "a:1", Permits: 1, TTL: time.Minute}}))
		if _, err := p.Try(t.Context(), 1); err == nil || driver.Certain(err) {
			t.Fatalf("Try returned %v, not an unknown outcome", err)
		}
		if err := p.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if late() == nil {
			t.Error("VIOLATION: a write was applied after Leave")
		}
	})
}

// A queued request is repeated after an unknown outcome, and finds the hold of its earlier attempt. If that created the
// record after a long pause, the name may have been used and cleaned up in between.
func TestRepeatedLateCreate(t *testing.T) {
	for name, response := range map[string]error{"confirmed": nil, "lost": errors.New("connection reset"),
		"repeated by a proxy": records.ErrConflict} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, ctx := newMemory(), t.Context()
				other, sweeper := open(t, ahead(m, 0), records.Options{Retention: -1})
				cleanUp := func(l *pawl.Lease) {
					l.Unlock()
					time.Sleep(20 * time.Minute)
					if n := must(sweeper.Sweep(ctx)); n != 1 {
						t.Fatalf("%d records were deleted", n)
					}
				}
				s := ahead(m, 0)
				_, d := open(t, s, records.Options{Retention: -1})
				p := must(d.Enter(ctx, driver.Request{Wait: true, Notify: func(driver.Signal) {},
					Hold: driver.Hold{Kind: driver.Fair, Name: "x", ID: "a:1", Permits: 1, TTL: time.Hour}}))
				l := must(other.Mutex("x").Lock(ctx))
				if _, err := p.Try(ctx, 1); !errors.Is(err, driver.ErrHeld) {
					t.Fatalf("VIOLATION: a held lock gave %v", err)
				}
				cleanUp(l)

				s.intercept = func(_ context.Context, verb string, send func() error) error {
					if verb != "put" {
						return send()
					}
					s.intercept = nil
					time.Sleep(time.Minute)
					l = must(other.Mutex("x").Lock(ctx))
					cleanUp(l)
					return cmp.Or(send(), response)
				}
				g, err := p.Try(ctx, 1)
				if err != nil {
					g = must(p.Try(ctx, 1))
				}
				if g.Token <= l.Token() {
					t.Errorf("VIOLATION: token %d follows %d", g.Token, l.Token())
				}
				if err := d.Release(ctx, driver.Hold{Name: "x", ID: "a:1", Token: g.Token}, driver.End{}); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
