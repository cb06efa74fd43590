package clienttest

import (
	"sync"
	"testing"
)

// Package testing panics at a report for a test that has returned.
func TestGoroutineMayOutlastItsCase(t *testing.T) {
	var c *run
	t.Run("case", func(t *testing.T) {
		c = newRun(t, Harness{}, subtest{})
		c.cleanUp()
	})
	var wg sync.WaitGroup
	wg.Go(func() {
		c.errorf("late")
		c.failf("late")
		t.Error("failf has returned")
	})
	wg.Wait()
}
