// Package periodic runs a driver's polls and heartbeats in the background. A [Worker] has a goroutine only while there is
// work, so an idle driver needs none.
package periodic

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

const (
	// Linger is for how long an idle worker stays, because waiters and holds come and go.
	Linger = 2 * time.Second

	// Never is the result of a round that has found no work.
	Never = 1000 * time.Hour
)

// Worker calls a function repeatedly, in a goroutine that exists only while there is work. It is safe for concurrent use.
type Worker struct {
	Life *driverkit.Lifetime

	// Round does the work, and returns when to call it again, or Never if it is idle. Calls do not overlap.
	Round func() time.Duration

	// Exit, if not nil, is called when the goroutine ends. It must not block.
	Exit func()

	mu      sync.Mutex
	running bool
	timer   *time.Timer
	due     time.Time // zero: no round is scheduled
}

// RunWithin makes sure that a round starts within d. It does not block.
func (w *Worker) RunWithin(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.scheduleLocked(d)
	if !w.running {
		w.running = w.Life.Go(w.loop)
	}
}

func (w *Worker) scheduleLocked(d time.Duration) {
	if w.timer == nil {
		w.timer = time.NewTimer(d)
	}
	if at := time.Now().Add(d); w.due.IsZero() || at.Before(w.due) {
		w.due = at
		w.timer.Reset(d)
	}
}

func (w *Worker) loop() {
	for busyAt := time.Now(); ; {
		select {
		case <-w.timer.C:
		case <-w.Life.Done():
			return
		}
		w.mu.Lock()
		w.due = time.Time{}
		w.mu.Unlock()
		next := w.Round()
		if next < Never {
			busyAt = time.Now()
		} else {
			next = Linger - time.Since(busyAt)
		}
		idle := time.Since(busyAt) >= Linger
		running := w.proceed(next, idle)
		if !running {
			return
		}
	}
}

// proceed schedules the next round. It returns false if the worker is idle and nobody has asked for another round.
func (w *Worker) proceed(next time.Duration, idle bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = !idle || !w.due.IsZero()
	if w.running {
		w.scheduleLocked(next)
	} else if w.Exit != nil {
		w.Exit()
	}
	return w.running
}
