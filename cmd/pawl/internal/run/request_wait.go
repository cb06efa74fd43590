package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/driver"
)

// await runs acquire. Meanwhile it reports who holds the lock, and lets a signal end the wait.
func (r *request) await(c *pawl.Client, signals <-chan os.Signal) (*pawl.Lease, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	begin := driver.Now()
	type result struct {
		lease *pawl.Lease
		err   error
	}
	done := make(chan result, 1)
	go func() {
		lease, err := r.acquire(ctx, c)
		done <- result{lease, err}
	}()

	polled := make(chan waitStatus, 1)
	delay := r.g.NoticeDelay()
	tick := time.NewTimer(min(delay, time.Second)) // the first poll detects a wait for an outer pawl run
	defer tick.Stop()
	var interrupt os.Signal
	var deadlock error
	for {
		select {
		case res := <-done:
			r.g.Log.ClearStatus()
			switch {
			case interrupt != nil:
				if res.err == nil {
					res.lease.Unlock()
				}
				return nil, r.interrupted(interrupt)
			case res.err == nil:
				return res.lease, nil
			case deadlock != nil:
				return nil, deadlock
			}
			return nil, r.notAcquired(res.err, driver.Now().Sub(begin))
		case s := <-signals:
			if interrupt == nil {
				interrupt = s
				cancel(errors.New("interrupted"))
			}
		case <-tick.C:
			go func() { polled <- r.pollStatus(ctx, c) }()
		case st := <-polled:
			if st.heldByOuter && deadlock == nil {
				deadlock = r.heldByOuter()
				cancel(deadlock)
			}
			fd := int(os.Stderr.Fd())
			switch left := delay - driver.Now().Sub(begin); {
			case r.g.Log.Quiet || r.skip:
			case left > 0:
				tick.Reset(left)
			case !term.IsTerminal(fd) || r.g.Log.Format == "json":
				r.g.Log.Note("%s", st.text) // only once: this goes to a log
			default:
				text := r.g.Log.Out.Redactor.Redact("pawl: " + st.text)
				if width, _, err := term.GetSize(fd); err == nil && width > 4 {
					text = console.Fit(text, width-1)
				}
				r.g.Log.SetStatus(text)
				tick.Reset(time.Second)
			}
		}
	}
}

// heldByOuter returns the error for a wait that would never end.
func (r *request) heldByOuter() error {
	if r.detached {
		return exit.Usagef("acquire: %q is held by the outer pawl run, so this command would wait forever", r.name)
	}
	return exit.Usagef("run: %q is held by the outer pawl run, which spells the backend differently: "+
		"pass the same --backend to join it", r.name)
}

// waitStatus describes a lock that is being waited for.
type waitStatus struct {
	text        string
	heldByOuter bool // this process runs under the hold that it waits for
}

func (r *request) pollStatus(ctx context.Context, c *pawl.Client) waitStatus {
	ctx, stop := context.WithTimeout(ctx, r.g.Timeout)
	defer stop()
	st := waitStatus{text: fmt.Sprintf("waiting for %q", r.name)}
	info, err := c.Inspect(ctx, r.name)
	if err != nil {
		return st
	}
	if len(info.Holders) > 0 {
		st.text += ": " + cmdkit.HeldBy(info.Holders)
		st.heldByOuter = heldByOuterRun(info)
	}
	switch n := info.Waiters - 1; {
	case n == 1:
		st.text += ", 1 other waiter"
	case n > 1:
		st.text += fmt.Sprintf(", %d other waiters", n)
	}
	return st
}

// interruptible calls cancel when a signal arrives. The returned function stops that, and returns the signal or nil.
func (r *request) interruptible(signals <-chan os.Signal, cancel context.CancelCauseFunc) func() os.Signal {
	quit, done := make(chan struct{}), make(chan os.Signal, 1)
	go func() {
		select {
		case s := <-signals:
			cancel(context.Canceled)
			done <- s
		case <-quit:
			done <- nil
		}
	}()
	return func() os.Signal {
		close(quit)
		return <-done
	}
}

func (r *request) interrupted(s os.Signal) error {
	before := "the lock was acquired"
	if r.detached { // The backend may have granted a request, and nothing ends that hold before its long TTL.
		before = "a ticket was printed"
	}
	return &exit.Failure{Code: 128 + process.Number(s), Signal: s,
		Text: fmt.Sprintf("%q: interrupted by %s before %s", r.name, process.SignalName(s), before)}
}
