package main

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
	"github.com/pawl-lock/pawl/memlock"
)

// observe returns an observedDriver over d, and a function that counts the late renewals that it has recorded.
func observe(t *testing.T, d driver.Driver) (observed *observedDriver, lateRenewals func() int) {
	dir := t.TempDir()
	j, err := newJournal(filepath.Join(dir, "client.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.file.Close() })
	return &observedDriver{Driver: d, journal: j}, func() int {
		records, err := readRecords(dir)
		if err != nil {
			t.Fatal(err)
		}
		return len(records)
	}
}

// noRenewals is a driver whose renewals get no response, and whose releases succeed.
type noRenewals struct{ driver.Driver }

func (noRenewals) Renew(_ context.Context, hs []driver.Hold) []error {
	return slices.Repeat([]error{errors.New("no response")}, len(hs))
}

func (noRenewals) Release(context.Context, driver.Hold, driver.End) error { return nil }

func TestSecondRenewalAfterReleaseIsLate(t *testing.T) {
	d, lateRenewals := observe(t, noRenewals{})
	hold := driver.Hold{ID: "1"}
	if err := d.Release(t.Context(), hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	for want := range 3 {
		d.Renew(t.Context(), []driver.Hold{hold})
		if got := lateRenewals(); got != want {
			t.Errorf("%d of %d renewals are late, want %d", got, want+1, want)
		}
	}
}

// oneDriver is an environment for one process, without faults.
type oneDriver struct {
	driver.Driver
	driver.Inspector
}

func (e oneDriver) Open(*workload.Process) driver.Driver { return e }
func (oneDriver) Inject(*workload.Fault)                 {}

func TestRenewalsAfterForceReleaseAreNotLate(t *testing.T) {
	const second = workload.Duration(time.Second)
	locks := []workload.Lock{{Kind: workload.Exclusive, Name: "M1"}}
	program := &workload.Program{Processes: 1, Servers: 1, Period: second, Steps: []*workload.Step{
		{Do: "lock", Locks: locks, TTL: 10 * second, Work: 20 * second},
		{Do: "force-release", Locks: locks, At: second},
	}}
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		d, lateRenewals := observe(t, noRenewals{backend})
		r := workload.NewRunner(program, workload.Traits{}, oneDriver{d, backend}, nil)
		r.Run()
		h := r.Close()
		if h.Calls[1].ForceReleased == "" || d.renewals.Load() < 2 {
			t.Fatalf("the force-release returned %v, and %d renewals followed", h.Calls[1].Err, d.renewals.Load())
		}
		if n := lateRenewals(); n > 0 {
			t.Errorf("%d renewals are late", n)
		}
	})
}
