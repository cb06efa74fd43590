package records_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// requestFor returns a request for the name x that does not wait.
func requestFor(kind driver.Kind, id string, ttl time.Duration) driver.Request {
	return driver.Request{Hold: driver.Hold{Kind: kind, Name: "x", ID: id, Permits: 1, TTL: ttl}, Notify: func(driver.Signal) {}}
}

func try(ctx context.Context, d *records.Driver, r driver.Request) (driver.Grant, error) {
	return must(d.Enter(ctx, r)).Try(ctx, 1)
}

// acquire returns a hold of the name x, which nobody renews.
func acquire(t *testing.T, d *records.Driver, kind driver.Kind, id string, ttl time.Duration) driver.Hold {
	t.Helper()
	r := requestFor(kind, id, ttl)
	g, err := try(t.Context(), d, r)
	check(t, err)
	r.Token = g.Token
	return r.Hold
}

// use acquires the name x and releases it, with a minimum hold or a result if keep is positive.
func use(t *testing.T, d *records.Driver, kind driver.Kind, keep time.Duration) driver.Hold {
	t.Helper()
	h := acquire(t, d, kind, "user:1", time.Minute)
	check(t, d.Release(t.Context(), h, driver.End{Keep: keep}))
	return h
}

func renew(t *testing.T, d *records.Driver, h driver.Hold) error {
	return d.Renew(t.Context(), []driver.Hold{h})[0]
}

// wantRefused reports a violation unless the name x is in use for a request that does not wait.
func wantRefused(t *testing.T, d *records.Driver, kind driver.Kind) {
	t.Helper()
	_, err := try(t.Context(), d, requestFor(kind, "rival:1", time.Minute))
	if !errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrMismatch) {
		t.Errorf("VIOLATION: a request of kind %s for a name in use returned %v", kind, err)
	}
}

func withoutTimestamps(t *testing.T, s records.Store) *records.Driver {
	_, d := open(t, s, records.Options{Skew: -1})
	return d
}

// readClocks has d read the clock of its server s while that is ahead by each offset in turn. The last one stays.
func readClocks(t *testing.T, d *records.Driver, s *server, offsets ...time.Duration) {
	for _, offset := range offsets {
		s.ahead = func() time.Duration { return offset }
		must(d.Inspect(t.Context(), "unused"))
	}
}

// editingServer lets a test see and change the responses of a server. Either function may be nil.
type editingServer struct {
	*server
	onGet func(*records.Object)
	onPut func(*records.Object, *records.Summary)
}

func (s editingServer) Get(ctx context.Context, key string) (records.Object, error) {
	o, err := s.server.Get(ctx, key)
	if s.onGet != nil {
		s.onGet(&o)
	}
	return o, err
}

func (s editingServer) Put(ctx context.Context, key string, old records.Object, data []byte,
	summary *records.Summary) (records.Object, error) {
	o, err := s.server.Put(ctx, key, old, data, summary)
	if s.onPut != nil {
		s.onPut(&o, summary)
	}
	return o, err
}

// interceptPuts returns a server whose writes are handled by f.
func interceptPuts(m *memory, f func(ctx context.Context, send func() error) error) *server {
	return &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
		if verb != "put" {
			return send()
		}
		return f(ctx, send)
	}}
}

// scenario runs a subtest in fake time, on an empty backend.
func scenario(t *testing.T, name string, f func(t *testing.T, m *memory)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { f(t, newMemory()) })
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
