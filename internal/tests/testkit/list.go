package testkit

import (
	"errors"
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// ListsBeforeError is for a backend with an entry that cannot be read. It fails the test unless a listing yields the
// given names, and then says that it is incomplete.
func ListsBeforeError(t testing.TB, d driver.Inspector, names ...string) {
	t.Helper()
	for r, err := range d.List(t.Context(), "") {
		if err == nil {
			names = slices.DeleteFunc(names, func(name string) bool { return name == r.Name })
			continue
		}
		if !errors.Is(err, driverkit.ErrIncomplete) || len(names) > 0 {
			t.Errorf("List ended without %q: %v", names, err)
		}
		return
	}
	t.Errorf("List did not report the entry that it cannot read; it lacks %q", names)
}
