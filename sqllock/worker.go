package sqllock

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file runs the driver's periodic work in the background, so that an idle driver needs no goroutine for it.

const (
	// workerLinger is for how long an idle worker stays, because waiters and holds come and go.
	workerLinger = 2 * time.Second

	never = 1000 * time.Hour
)

// worker calls a function repeatedly, in a goroutine that exists only while there is work.
type worker struct {
	life *driverkit.Lifetime

	// round does the work, and returns when to call it again, or never if it is idle. Calls do not overlap.
	round func() time.Duration

	// exit, if not nil, is called when the goroutine ends. It must not block.
	exit func()

	mu      sync.Mutex
	running bool
	timer   *time.Timer
	due     time.Time // zero: no round is scheduled
}

// runWithin makes sure that a round starts within d. It does not block.
func (w *worker) runWithin(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.scheduleLocked(d)
	if !w.running {
		w.running = w.life.Go(w.loop)
	}
}

func (w *worker) scheduleLocked(d time.Duration) {
	if w.timer == nil {
		w.timer = time.NewTimer(d)
	}
	if at := time.Now().Add(d); w.due.IsZero() || at.Before(w.due) {
		w.due = at
		w.timer.Reset(d)
	}
}

func (w *worker) loop() {
	for busyAt := time.Now(); ; {
		select {
		case <-w.timer.C:
		case <-w.life.Done():
			return
		}
		w.mu.Lock()
		w.due = time.Time{}
		w.mu.Unlock()
		next := w.round()
		if next < never {
			busyAt = time.Now()
		} else {
			next = workerLinger - time.Since(busyAt)
		}
		idle := time.Since(busyAt) >= workerLinger
		running := w.proceed(next, idle)
		if !running {
			return
		}
	}
}

// proceed schedules the next round. It returns false if the worker is idle and nobody has asked for another round.
func (w *worker) proceed(next time.Duration, idle bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = !idle || !w.due.IsZero()
	if w.running {
		w.scheduleLocked(next)
	} else if w.exit != nil {
		w.exit()
	}
	return w.running
}
