package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
)

// await runs acquire. Meanwhile it reports who holds the lock, and lets a signal end the wait.
func (j *job) await(c *pawl.Client, signals <-chan os.Signal) (*pawl.Lease, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	begin := driver.Now()
	type result struct {
		lease *pawl.Lease
		err   error
	}
	done := make(chan result, 1)
	go func() {
		lease, err := j.acquire(ctx, c)
		done <- result{lease, err}
	}()

	polled := make(chan waitStatus, 1)
	delay := j.g.noticeDelay()
	tick := time.NewTimer(min(delay, time.Second)) // the first poll detects a wait for an outer pawl run
	defer tick.Stop()
	var interrupt os.Signal
	var deadlock error
	for {
		select {
		case r := <-done:
			j.g.log.clearStatus()
			switch {
			case interrupt != nil:
				if r.err == nil {
					r.lease.Unlock()
				}
				return nil, j.interrupted(interrupt)
			case r.err == nil:
				return r.lease, nil
			case deadlock != nil:
				return nil, deadlock
			}
			return nil, j.notAcquired(r.err, driver.Now().Sub(begin))
		case s := <-signals:
			if interrupt == nil {
				interrupt = s
				cancel(errors.New("interrupted"))
			}
		case <-tick.C:
			go func() { polled <- j.pollStatus(ctx, c) }()
		case st := <-polled:
			if st.heldByOuter && deadlock == nil {
				deadlock = usage("run: %q is held by the outer pawl run, which spells the backend differently: "+
					"pass the same --backend to join it", j.name)
				cancel(deadlock)
			}
			fd := int(os.Stderr.Fd())
			switch left := delay - driver.Now().Sub(begin); {
			case j.g.log.quiet || j.skip:
			case left > 0:
				tick.Reset(left)
			case !term.IsTerminal(fd) || j.g.log.format == "json":
				j.g.log.note("%s", st.text) // only once: this goes to a log
			default:
				text := j.g.log.w.Redactor.Redact("pawl: " + st.text)
				if width, _, err := term.GetSize(fd); err == nil && width > 4 {
					text = console.Fit(text, width-1)
				}
				j.g.log.setStatus(text)
				tick.Reset(time.Second)
			}
		}
	}
}

// noticeDelay returns how long pawl waits for something before it says so. A user at a terminal wants to know at once;
// elsewhere the message ends up in a log or in a mail from cron.
func (g *globals) noticeDelay() time.Duration {
	if g.log.verbose || term.IsTerminal(int(os.Stderr.Fd())) {
		return 200 * time.Millisecond
	}
	return time.Minute
}

// waitStatus describes a lock that is being waited for.
type waitStatus struct {
	text        string
	heldByOuter bool // this process runs under the hold that it waits for
}

func (j *job) pollStatus(ctx context.Context, c *pawl.Client) waitStatus {
	ctx, stop := context.WithTimeout(ctx, j.g.timeout)
	defer stop()
	st := waitStatus{text: fmt.Sprintf("waiting for %q", j.name)}
	info, err := c.Inspect(ctx, j.name)
	if err != nil {
		return st
	}
	if len(info.Holders) > 0 {
		st.text += ": " + heldBy(info.Holders)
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
