package cli

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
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
	go r.g.warnQuorum(d) // while waiting for the lock
	return d, nil
}

// openWithinWait opens the backend, and retries until -w has passed if it may be starting. Each attempt has
// --store-timeout.
func (r *request) openWithinWait(ctx context.Context) (driver.Driver, error) {
	begin := driver.Now()
	reported := false
	for retries := 0; ; retries++ {
		d, err := r.g.open(ctx, r.target, backend.Open)
		f, failed := errors.AsType[*failure](err)
		if !failed || r.wait == 0 || !r.target.mayBeStarting(f) {
			return d, err
		}
		waited := driver.Now().Sub(begin)
		if waited >= r.wait {
			f.text += "; timed out after " + console.Short(waited)
			return nil, f
		}
		if !reported && waited >= r.g.noticeDelay() {
			reported = true
			r.g.log.note("waiting for the backend: %s", f.text)
		}
		backoff := task.Jitter(task.Backoff(100*time.Millisecond, 2*time.Second, retries))
		if !task.Sleep(ctx, min(backoff, r.wait-waited)) {
			return nil, f
		}
		r.waitUsed = driver.Now().Sub(begin)
	}
}

// mayBeStarting reports whether a failure to open t can end without a change of the configuration.
func (t target) mayBeStarting(f *failure) bool {
	local := t.kind == "file" || t.kind == "sqlite"
	// Some client libraries keep only the text of a TLS error.
	badCertificate := strings.Contains(f.text, "x509: ") || strings.Contains(f.text, "remote error: tls: ")
	if f.code != exitUnavailable || local || badCertificate {
		return false
	}
	return errors.Is(f, pawl.ErrUnavailable) || errors.Is(f, context.DeadlineExceeded)
}
