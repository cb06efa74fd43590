package watch

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Otherwise a backend that fails one poll a minute would never let an alert fire.
func TestOnlyAnOutageOutdatesAReadingForAlerts(t *testing.T) {
	for failing, current := range map[time.Duration]bool{time.Second: true, pollTimeout: false} {
		synctest.Test(t, func(t *testing.T) {
			s, read := &Backend{}, Reading{At: time.Now()}
			s.recordResult(nil)
			time.Sleep(failing)
			s.recordResult(pawl.ErrUnavailable)
			if s.State().forAlerts().Current(read) {
				t.Error("a reading is current while the backend fails")
			}
			s.recordResult(nil)
			if s.State().Current(read) {
				t.Errorf("after a failure of %v, the reading is current for a user", failing)
			}
			if got := s.State().forAlerts().Current(read); got != current {
				t.Errorf("after a failure of %v, the reading is current: %v", failing, got)
			}
		})
	}
}

func TestIncompleteListingStaysSoThroughAShortFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Backend{}
		s.state.Locks = s.listingOf(time.Now(), driverkit.Incomplete(pawl.ErrDenied))
		for _, result := range []error{nil, pawl.ErrUnavailable, nil} {
			s.recordResult(result)
		}
		if err := s.State().LocksMissing(); !errors.Is(err, pawl.ErrDenied) {
			t.Errorf("locks are missing because of %v", err)
		}
	})
}
