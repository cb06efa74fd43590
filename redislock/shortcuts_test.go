package redislock_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// openWithout opens a driver with some shortcuts switched off.
func openWithout(t testing.TB, connect server.Connector, off server.Shortcuts, opts *redislock.Options) *redislock.Driver {
	t.Helper()
	d, err := impl.Open(t.Context(), func(ctx context.Context, o server.Options) (*server.Server, error) {
		o.Without = off
		return connect(ctx, o)
	}, impl.Own, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// byURL connects as Open does.
func byURL(t testing.TB, url string) server.Connector {
	t.Helper()
	target, err := dial.Read(url)
	if err != nil {
		t.Fatal(err)
	}
	return target.Open
}

// The plain protocol is correct by itself.
func TestConformanceWithoutShortcuts(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return openWithout(t, byURL(t, s.URL), server.AllShortcuts, nil)
		},
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Wanted:      true,
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}
