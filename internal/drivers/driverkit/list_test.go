package driverkit_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// list lists the held names "0" to "199", of which those fail for which fails returns an error.
func list(fails func(name string) error) (listed []string, errs []error) {
	var names []string
	for i := range 200 {
		names = append(names, strconv.Itoa(i))
	}
	inspect := func(name string) (driver.Record, error) {
		return driver.Record{Name: name, Holds: make([]driver.HeldBy, 1)}, fails(name)
	}
	for r, err := range driverkit.List(context.Background(), func() ([]string, error) { return names, nil }, inspect) {
		if err != nil {
			errs = append(errs, err)
		} else if len(errs) == 0 {
			listed = append(listed, r.Name)
		}
	}
	return listed, errs
}

func TestUnreadableNameEndsNoListing(t *testing.T) {
	for _, failure := range []error{driver.ErrDenied, driver.ErrInvalid, errors.New("timeout")} {
		listed, errs := list(func(name string) error { return map[string]error{"3": failure}[name] })
		if len(listed) != 199 || slices.Contains(listed, "3") {
			t.Errorf("%v: %d names were listed before the error, want all but one", failure, len(listed))
		}
		if len(errs) != 1 || !errors.Is(errs[0], failure) || !errors.Is(errs[0], driverkit.ErrIncomplete) {
			t.Errorf("%v: the errors are %v", failure, errs)
		}
	}
}

func TestOutageEndsAListing(t *testing.T) {
	var reads atomic.Int64
	_, errs := list(func(string) error { reads.Add(1); return driver.ErrNotDone })
	if reads.Load() != 64 || len(errs) != 1 || errors.Is(errs[0], driverkit.ErrIncomplete) {
		t.Errorf("%d reads, and the errors %v", reads.Load(), errs)
	}
}
