package pawlotel

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

func TestBlockedAgeAmongSeveralHolds(t *testing.T) {
	// These functions return the number of the hold that refuses a call. There are 300 calls.
	inTurn := func(holds, callsEach int) func(int) int {
		return func(call int) int { return call / callsEach % holds }
	}
	besideNewHolds := func(call int) int {
		if call%40 < 5 {
			return 0
		}
		return 1 + call/5
	}
	afterManyHolds := func(call int) int {
		if call < 200 {
			return 2 + call/5
		}
		return call % 2
	}
	for _, c := range []struct {
		name, kind string
		hasToken   bool
		pause      time.Duration
		refusedBy  func(call int) int
		want       time.Duration // from the first to the last call that one hold has refused
	}{
		{"leaked permits", "permits", false, time.Second, inTurn(8, 5), 284 * time.Second},
		{"more than are followed", "permits", false, time.Second / 2, inTurn(40, 1), 140 * time.Second},
		{"two permits leak after a busy time", "permits", false, time.Second, afterManyHolds, 98 * time.Second},
		{"a permit has ended", "permits", false, time.Second, inTurn(2, 250), 49 * time.Second},
		{"a leaked reader", "write", true, time.Second, besideNewHolds, 284 * time.Second},
		// Each ID returns after 40 s, when another hold has already replaced it.
		{"readers reuse their IDs", "write", false, time.Second, inTurn(8, 5), 4 * time.Second},
		{"holders reuse their IDs", "exclusive", false, time.Second, inTurn(8, 5), 4 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var bs blockers
				for call := range 300 {
					time.Sleep(c.pause)
					holder := pawl.Holder{ID: fmt.Sprint(c.refusedBy(call))}
					if c.hasToken {
						holder.Token = 1 + int64(c.refusedBy(call))
					}
					bs.observe(pawl.Event{Name: "pool", Kind: c.kind, Err: &pawl.HeldError{Holder: holder}})
				}
				if got := bs.longest(); got != c.want {
					t.Errorf("blocked for %v, want %v", got, c.want)
				}
				if n := len(bs.byName["pool"].holds); n > maxSharedHolds {
					t.Errorf("%d holds are followed", n)
				}
			})
		})
	}
}
