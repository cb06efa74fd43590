package state_test

import (
	"math"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// A later version may store a kind that this one does not know.
func TestHoldOfAnUnknownKindExcludesSharedHolds(t *testing.T) {
	for _, kind := range []driver.Kind{driver.Read, driver.Permits} {
		r, _ := holding(t, kind)
		r.Limit = 5
		r.Holds[0].Kind = 100
		wantRefusal(t, kind.String(), try(r, at(2, "q"), kind), driver.ErrHeld)
	}
}

// If the sum overflowed, it would be small or negative.
func TestHugeWaitersDoNotMakeRoomInAFullSemaphore(t *testing.T) {
	r, _ := holding(t, driver.Permits)
	for _, id := range []string{"b", "c"} {
		r.Queue = append(r.Queue, state.Waiter{ID: id, Kind: driver.Permits, Permits: math.MaxInt})
	}
	wantRefusal(t, "a second permit of one", try(r, at(2, "q"), driver.Permits), driver.ErrHeld)
}

func TestResultIsNotPutOnANameOfAnotherKind(t *testing.T) {
	r, _ := holding(t, driver.Exclusive)
	wantRefusal(t, "PutResult", r.PutResult(at(2, "q"), "n", []byte("1"), time.Second), driver.ErrMismatch)
}
