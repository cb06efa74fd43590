package records_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

var kinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader,
	driver.Once}

// backend is the memory of one conformance case.
type backend struct {
	*memory
	gate    sync.Mutex
	resumed chan struct{} // not nil while it is stalled
	late    []func() error
}

var backends sync.Map // by testing.TB

func backendOf(t testing.TB) *backend {
	b, loaded := backends.LoadOrStore(t, &backend{memory: newMemory()})
	if !loaded {
		t.Cleanup(func() { backends.Delete(t) })
	}
	return b.(*backend)
}

// intercept holds requests back during a stall. Writes whose callers have left are applied when it ends.
func (b *backend) intercept(ctx context.Context, verb string, send func() error) error {
	b.gate.Lock()
	resumed := b.resumed
	b.gate.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
			if verb == "put" {
				b.gate.Lock()
				defer b.gate.Unlock()
				b.late = append(b.late, send)
			}
			return ctx.Err()
		}
	}
	return send()
}

func stall(t testing.TB) (resume func()) {
	b := backendOf(t)
	b.gate.Lock()
	defer b.gate.Unlock()
	b.resumed = make(chan struct{})
	return sync.OnceFunc(func() {
		b.gate.Lock()
		defer b.gate.Unlock()
		for _, send := range b.late {
			send()
		}
		close(b.resumed)
		b.resumed, b.late = nil, nil
	})
}

type watchingDriver struct{ *records.Driver }

func (d watchingDriver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	return records.Subscribe(ctx, d.Driver, name)
}

func opener(watch bool) func(testing.TB) driver.Driver {
	return func(t testing.TB) driver.Driver {
		b := backendOf(t)
		s := &server{memory: b.memory, intercept: b.intercept}
		if watch {
			return watchingDriver{records.New(watchingServer{s}, records.Options{Prefix: "app:"})}
		}
		return records.New(s, records.Options{})
	}
}

func eachStore(t *testing.T, f func(t *testing.T, watch bool)) {
	t.Run("polling", func(t *testing.T) { f(t, false) })
	t.Run("watching", func(t *testing.T) { f(t, true) })
}

func TestConformance(t *testing.T) {
	eachStore(t, func(t *testing.T, watch bool) {
		h := drivertest.Harness{Open: opener(watch), Kinds: kinds, Bubble: synctest.Test, Slack: 5 * time.Second,
			WriterFirst: true, Polls: !watch, Lost: watch, Wanted: watch, Stall: stall}
		h.Delete = func(t testing.TB, name string) {
			backendOf(t).set(records.Key(name), nil)
			backendOf(t).set(records.Key("app:"+name), nil)
		}
		drivertest.Run(t, h)
	})
}

func TestClient(t *testing.T) {
	eachStore(t, func(t *testing.T, watch bool) {
		clienttest.Run(t, clienttest.Harness{Open: opener(watch), Kinds: kinds, Bubble: synctest.Test,
			Slack: 5 * time.Second, Lost: watch, Freeze: stall})
	})
}
