package sqllock

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/state"
)

// Who comes to wait after a look stays in line when that look's dead are taken out.
func TestNobodyIsBuriedUnseen(t *testing.T) {
	seen := sight{living: map[string]bool{"lives": true, "is dead": false}}
	var r record
	for _, p := range []string{"lives", "is dead", "came later"} {
		r.Queue = append(r.Queue, state.Waiter{ID: p, Process: p})
	}
	r.RemoveDeadWaiters(seen.lives)
	if len(r.Queue) != 2 || r.Position("is dead") >= 0 {
		t.Errorf("in line: %+v", r.Queue)
	}
}
