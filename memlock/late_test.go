package memlock_test

import (
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// Tests that delay requests deliver a Try beside the Leave that follows it.
func TestLateTryLeavesNoHold(t *testing.T) {
	d := memlock.New()
	defer d.Close()
	for range 1000 {
		p, err := d.Enter(t.Context(), driver.Request{Name: "x", ID: "id", Kind: driver.Exclusive, Permits: 1, TTL: time.Hour,
			Notify: func(driver.Signal) {}})
		if err != nil {
			t.Fatal(err)
		}
		var calls sync.WaitGroup
		calls.Go(func() { p.Try(t.Context(), 1) })
		calls.Go(func() { p.Leave(t.Context()) })
		calls.Wait()
		if r, err := d.Inspect(t.Context(), "x"); err != nil || len(r.Holds) > 0 {
			t.Fatalf("after Leave: %+v, %v", r, err)
		}
	}
}
