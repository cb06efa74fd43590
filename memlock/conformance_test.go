package memlock_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestConformance(t *testing.T) {
	var stores sync.Map // by case: a backend does not cross bubbles
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			backend, had := stores.LoadOrStore(t, memlock.New())
			if !had {
				t.Cleanup(func() { stores.Delete(t) })
			}
			return backend.(*memlock.Driver).Share()
		},
		Kinds:       testkit.AllKinds,
		Bubble:      synctest.Test,
		WriterFirst: true,
		Lost:        true,
		Wanted:      true,
		Delete: func(t testing.TB, name string) {
			backend, _ := stores.Load(t)
			backend.(*memlock.Driver).Expire(name)
		},
	})
}

// One backend for all cases at once, by the real clock.
func TestConformanceInRealTime(t *testing.T) {
	backend := memlock.New()
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return backend.Share() },
		Kinds:       testkit.AllKinds,
		MinTTL:      2 * time.Second,
		WriterFirst: true,
		Lost:        true,
		Wanted:      true,
		Delete:      func(t testing.TB, name string) { backend.Expire(name) },
	})
}
