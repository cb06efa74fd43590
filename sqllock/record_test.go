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
		r.Line = append(r.Line, state.Waiter{ID: p, Process: p})
	}
	r.Bury(seen.lives)
	if len(r.Line) != 2 || r.InLine("is dead") >= 0 {
		t.Errorf("in line: %+v", r.Line)
	}
}
