package records_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func wantTokenOrder(t *testing.T, earlier, later driver.Hold) {
	t.Helper()
	if later.Token <= earlier.Token {
		t.Errorf("VIOLATION: token %d follows %d", later.Token, earlier.Token)
	}
}

func TestTokensRiseWithinOneSecondOfTheServersClock(t *testing.T) {
	scenario(t, "the record is deleted", func(t *testing.T, m *memory) {
		use(t, newDriver(t, ahead(m, 0)), driver.Exclusive, 0)
		time.Sleep(time.Minute)
		last := use(t, newDriver(t, ahead(m, 0)), driver.Exclusive, 0)
		m.set("x", nil)
		wantTokenOrder(t, last, use(t, newDriver(t, ahead(m, 0)), driver.Exclusive, 0))
	})
	scenario(t, "an old request is repeated", func(t *testing.T, m *memory) {
		d := newDriver(t, ahead(m, 0))
		acquire(t, d, driver.Read, "a:1", time.Hour)
		time.Sleep(records.DefaultRetention)
		other := use(t, d, driver.Read, 0)
		repeated := acquire(t, d, driver.Read, "a:1", time.Hour)
		wantTokenOrder(t, other, repeated)
		check(t, d.Release(t.Context(), repeated, driver.End{}))
		wantTokenOrder(t, repeated, use(t, d, driver.Write, 0))
	})
}

func TestServerWithoutAClockGrantsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := editingServer{server: ahead(newMemory(), 0), onGet: func(o *records.Object) { o.Now = time.Time{} }}
		g, err := try(t.Context(), newDriver(t, s), requestFor(driver.Exclusive, "a:1", time.Minute))
		if !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("VIOLATION: got the token %d and %v, want ErrInvalid", g.Token, err)
		}
	})
}
