package plain_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestConformanceInCluster(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return redistest.Slottable(open(t, c.URL, &plain.Options{Fenced: true}))
		},
		Kinds:  []driver.Kind{driver.Exclusive},
		MinTTL: 2 * time.Second,
		Stall: func(testing.TB) func() {
			for _, s := range c.Primaries {
				s.Stop()
			}
			return func() {
				for _, s := range c.Primaries {
					s.Cont()
				}
			}
		},
	})
}

func TestConformanceOverSentinels(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	drivertest.Run(t, drivertest.Harness{
		Open:   func(t testing.TB) driver.Driver { return open(t, s.URL, &plain.Options{Fenced: true}) },
		Kinds:  []driver.Kind{driver.Exclusive},
		MinTTL: locktest.SentinelTTL,
	})
}
