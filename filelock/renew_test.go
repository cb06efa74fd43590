//go:build linux || darwin || freebsd

package filelock_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
)

// holdPermits acquires all n permits of a semaphore, each with a hold of its own.
func holdPermits(t *testing.T, d *filelock.Driver, name string, n int) (holds []driver.Hold) {
	t.Helper()
	for i := range n {
		r := request(name, fmt.Sprint(name, ":", i))
		r.Kind, r.Limit = driver.Permits, n
		p, err := d.Enter(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		g, err := p.Try(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		r.Token = g.Token
		holds = append(holds, r.Hold)
	}
	return holds
}

// A step decodes and encodes every hold of its record, so allocations count its work.
func TestRenewalsGrowLinearlyWithHolders(t *testing.T) {
	allocations := func(holders int) float64 {
		d := open(t, t.TempDir())
		holds := holdPermits(t, d, "pool", holders)
		return testing.AllocsPerRun(1, func() {
			if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
				t.Fatal(err)
			}
		})
	}
	few, many := allocations(50), allocations(500)
	t.Logf("a round of renewals takes %v allocations for 50 holders, and %v for 500", few, many)
	if many > 12*few {
		t.Error("ten times the holders take more than twelve times the work")
	}
}

func TestRenewalReportsEachHoldOfAName(t *testing.T) {
	d := open(t, t.TempDir())
	a, b := holdPermits(t, d, "a", 3), holdPermits(t, d, "b", 2)
	holds := []driver.Hold{a[0], b[0], a[1], b[1], a[2]}
	const released = 2
	if err := d.Release(t.Context(), holds[released], driver.End{}); err != nil {
		t.Fatal(err)
	}

	for i, err := range d.Renew(t.Context(), holds) {
		if i == released && !errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: the renewal of a released hold returns %v", err)
		} else if i != released && err != nil {
			t.Errorf("the renewal of %s returns %v", holds[i].ID, err)
		}
	}
}
