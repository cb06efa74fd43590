// Package suite has what the conformance suites drivertest and clienttest, and their own tests, have in common.
package suite

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Bubble is the Bubble of a Harness: synctest.Test, or nil for real time.
type Bubble func(t *testing.T, f func(t *testing.T))

// Run calls f in fake time if there is a bubble, and directly otherwise.
func (b Bubble) Run(t *testing.T, f func(t *testing.T)) {
	if b == nil {
		f(t)
		return
	}
	b(t, f)
}

// Probe opens and closes a driver in the subtest "open", and returns what inspect finds out about it. ok is false if
// the subtest failed. If go test -run leaves that subtest out, it uses t itself: the result decides which cases apply.
func Probe[T any](t *testing.T, b Bubble, open func(testing.TB) driver.Driver, inspect func(driver.Driver) T) (
	found T, ok bool) {
	ran := false
	probe := func(t *testing.T) {
		ran = true
		b.Run(t, func(t *testing.T) {
			d := open(t)
			found = inspect(d)
			if err := d.Close(); err != nil {
				t.Fatalf("Close of a driver that did nothing: %v", err)
			}
		})
	}
	ok = t.Run("open", probe)
	if !ran {
		probe(t)
	}
	return found, ok
}

// Supports reports whether supported has all of kinds.
func Supports(supported, kinds []driver.Kind) bool {
	return !slices.ContainsFunc(kinds, func(k driver.Kind) bool { return !slices.Contains(supported, k) })
}

// Concurrently starts run for each subtest in order, interval apart and at most limit at a time, and waits for all. The
// suites do not use t.Parallel: that runs no more tests at once than there are processors, and theirs mostly sleep.
func Concurrently[T any](subtests []T, limit int, interval time.Duration, run func(T)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, limit)
	for _, s := range subtests {
		slots <- struct{}{}
		time.Sleep(interval)
		wg.Go(func() {
			defer func() { <-slots }()
			run(s)
		})
	}
	wg.Wait()
}
