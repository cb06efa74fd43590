package driverkit

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Runner runs a driver's background work, such as its cleanup, when it is due and one run at a time. It has no timer: the
// driver calls [Runner.StartIfDue] when it is used, so an idle driver does nothing. The runs are goroutines of the driver's
// [Lifetime]. A Close that grants them a grace period calls [Runner.Wait] before it ends that.
//
// The zero value is due at once. A Runner is safe for concurrent use.
type Runner struct {
	mu   sync.Mutex
	due  driver.Instant
	runs task.Group
}

// StartIfDue starts run unless a run is in progress, the next one is not due yet, or life has ended. The one after it is due
// when interval has passed since this start. StartIfDue does not block, and reports whether it has started run.
func (r *Runner) StartIfDue(life *Lifetime, interval time.Duration, run func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := driver.Now()
	if now < r.due || r.runs.Count() > 0 {
		return false
	}

	r.due = now.Add(interval)
	return r.startLocked(life, run)
}

// Start starts run even if it is not due or another run is in progress, unless life has ended. It does not block, and does
// not change when the next run is due.
func (r *Runner) Start(life *Lifetime, run func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startLocked(life, run)
}

func (r *Runner) startLocked(life *Lifetime, run func()) bool {
	r.runs.Add(1)
	started := life.Go(func() {
		defer r.runs.Add(-1)
		run()
	})
	if !started {
		r.runs.Add(-1)
	}
	return started
}

// Postpone makes sure that no run is due within d. It never makes one due earlier. A run may call it, so that the interval
// counts from its end.
func (r *Runner) Postpone(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = max(r.due, driver.Now().Add(d))
}

// Idle returns a channel that is closed when no run is in progress.
func (r *Runner) Idle() <-chan struct{} { return r.runs.Idle() }

// Wait blocks until no run is in progress, for grace at most.
func (r *Runner) Wait(grace time.Duration) { r.runs.Wait(grace) }
