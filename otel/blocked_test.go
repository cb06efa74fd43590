package pawlotel

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

func TestBlockedAgeAmongSeveralHolds(t *testing.T) {
	// inTurn has n holds refuse the calls one after another.
	inTurn := func(n int) func(int) int { return func(call int) int { return call % n } }
	replaced := func(call int) int { return call / 50 }
	// besideNew has one hold refuse every eighth call, and a new hold each of the others.
	besideNew := func(call int) int {
		if call%8 == 0 {
			return 0
		}
		return call
	}
	for _, c := range []struct {
		name, kind string
		refusedBy  func(call int) (hold int)
		want       time.Duration
	}{
		{"leaked permits", "permits", inTurn(8), 280 * time.Second},
		{"a leaked reader", "write", besideNew, 280 * time.Second},
		{"a permit that has ended", "permits", replaced, 45 * time.Second},
		// Another client library may use the same ID for each hold of a thread.
		{"a mutex whose holders return", "exclusive", inTurn(8), 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var bs blockers
				for call := range 60 {
					time.Sleep(5 * time.Second)
					held := &pawl.HeldError{Holder: pawl.Holder{ID: fmt.Sprint(c.refusedBy(call))}}
					bs.observe(pawl.Event{Name: "pool", Kind: c.kind, Err: held})
				}
				if got := bs.longest(); got != c.want {
					t.Errorf("blocked for %v, want %v", got, c.want)
				}
				if n := len(bs.byName["pool"].holds); n > maxBlockers {
					t.Errorf("%d holds are remembered", n)
				}
			})
		})
	}
}
