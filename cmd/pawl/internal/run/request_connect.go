package run

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// connect opens the backend and prints its warnings. A signal ends it.
func (r *request) connect(signals <-chan os.Signal) (driver.Driver, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stop := r.interruptible(signals, cancel)
	d, err := r.openWithinWait(ctx)
	if s := stop(); s != nil {
		if err == nil {
			d.Close()
		}
		return nil, r.interrupted(s)
	}
	if err != nil {
		return nil, err
	}
	go r.g.WarnQuorum(d) // while waiting for the lock
	return d, nil
}

// openWithinWait opens the backend, and retries until -w has passed if it may be starting. Each attempt has
// --store-timeout.
func (r *request) openWithinWait(ctx context.Context) (driver.Driver, error) {
	begin := driver.Now()
	reported := false
	for retries := 0; ; retries++ {
		d, err := r.g.Open(ctx, r.target, backend.Open)
		f, failed := errors.AsType[*exit.Failure](err)
		if !failed || r.wait == 0 || !mayBeStarting(r.target, f) {
			return d, err
		}
		waited := driver.Now().Sub(begin)
		if waited >= r.wait {
			f.Text += "; timed out after " + console.Short(waited)
			return nil, f
		}
		if !reported && waited >= r.g.NoticeDelay() {
			reported = true
			r.g.Log.Note("waiting for the backend: %s", f.Text)
		}
		backoff := task.Jitter(task.Backoff(100*time.Millisecond, 2*time.Second, retries))
		if !task.Sleep(ctx, min(backoff, r.wait-waited)) {
			return nil, f
		}
		r.waitUsed = driver.Now().Sub(begin)
	}
}
