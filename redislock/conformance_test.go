package redislock_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw := connect(t, s)
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return locktest.Open(t, s.URL, nil) },
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Wanted:      true,
		Delete: func(t testing.TB, name string) {
			found := do(t, raw, "KEYS", "*"+name+"*")
			keys, err := found.AsStrSlice()
			if err != nil || len(keys) == 0 {
				t.Fatalf("nothing to delete of %q: %v", name, err)
			}
			do(t, raw, append([]string{"DEL"}, keys...)...)
		},
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}

// Redisson's layout has no kind of elections and onces, which live where New has them: so a name may be one of those
// and a lock.
func TestConformanceRedisson(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return only{openRedisson(t, s.URL, nil), testkit.AllKinds[:5]} },
		Kinds:       testkit.AllKinds[:5],
		MinTTL:      time.Second,
		WriterFirst: true,
		Wanted:      true,
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}

func TestConformanceRedissonElections(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open:   func(t testing.TB) driver.Driver { return only{openRedisson(t, s.URL, nil), testkit.AllKinds[5:]} },
		Kinds:  testkit.AllKinds[5:],
		MinTTL: time.Second,
	})
}

// only has some kinds.
type only struct {
	*redislock.Driver
	kinds []driver.Kind
}

func (d only) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if !slices.Contains(d.kinds, r.Kind) {
		return nil, errors.ErrUnsupported
	}
	return d.Driver.Enter(ctx, r)
}

func openRedisson(t testing.TB, url string, opts *redislock.Options) *redislock.Driver {
	t.Helper()
	return locktest.Open(t, url+"?layout=redisson", opts)
}

// Over a client of the caller's that speaks RESP2.
func TestConformanceOverRESP2(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}, ForceSingleClient: true,
				AlwaysRESP2: true, DisableCache: true})
			if err != nil {
				t.Fatal(err)
			}
			d := redislock.New(c, &redislock.Options{Prefix: "resp2:"})
			t.Cleanup(func() {
				d.Close()
				c.Close()
			})
			return d
		},
		Kinds:       testkit.AllKinds,
		MinTTL:      2 * time.Second, // this client makes four connections
		WriterFirst: true,
		Lost:        true,
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}

// The suites pass over what a driver does not have, so nothing else would notice the loss of a method.
var _ interface {
	driver.Inspector
	driver.Watcher
	driver.Attacher
	driver.Raiser
	driver.Examiner
	driver.Incarnated
	driver.Surveyed
	driver.Resizer
} = (*redislock.Driver)(nil)
