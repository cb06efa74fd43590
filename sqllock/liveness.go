package sqllock

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// recentlyActive is for how long after a write of their row waiters are assumed to be alive.
const recentlyActive = time.Second

// assumingLiveness returns the context for a Try. As a shortcut, a request that waits does not read the heartbeats of
// the waiters in a row that was just written. If one of them is dead, the request is queued behind it until the poller
// removes it.
func (s *step) assumingLiveness(r *driver.Request, rec *record) state.Step {
	current := s.Step
	active := s.Now-rec.changedAt < recentlyActive.Microseconds()
	if s.d.uses(assumedLiveness) && r.Wait && rec.Kind == r.Kind.Family() && active {
		current.Alive = func(string) bool { return true }
	}
	return current
}
