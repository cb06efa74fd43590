package pawl

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// When a paused process resumes, the driver may report that a hold has ended before the client's timer fires.
func TestLossReportedAfterTheDeadlineIsAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		defer backend.Close()
		locks := New(backend).With(Options{TTL: time.Second})
		defer locks.Close()
		l, err := locks.Mutex("orders").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		locks.core.stopTimers()
		time.Sleep(2 * time.Second)
		l.hold.notify(driver.Lost)

		err = l.Unlock()
		if lost, ok := errors.AsType[*LostError](err); !ok || lost.Reason != Expired {
			t.Errorf("Unlock returned %v, want the reason %q", err, Expired)
		}
	})
}
