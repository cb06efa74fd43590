package sqllock

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/state"
)

// A waiter that joins after the heartbeats were read is not removed with the dead ones.
func TestUnknownProcessIsAlive(t *testing.T) {
	snap := snapshot{alive: map[string]bool{"alive": true, "dead": false}}
	var r record
	for _, p := range []string{"alive", "dead", "joined later"} {
		r.Queue = append(r.Queue, state.Waiter{ID: p, Process: p})
	}
	r.RemoveDeadWaiters(snap.isAlive)
	if len(r.Queue) != 2 || r.Position("dead") >= 0 {
		t.Errorf("queue: %+v", r.Queue)
	}
}
