package run

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// locker returns the lock that the flags select.
func (r *request) locker(c *pawl.Client) pawl.Locker {
	switch {
	case r.shared:
		return c.RWMutex(r.name).RLocker()
	case r.exclusive:
		return c.RWMutex(r.name)
	case r.permits > 0:
		return c.Semaphore(r.name, r.permits)
	case r.fair:
		return c.FairMutex(r.name)
	}
	return c.Mutex(r.name)
}

// acquire acquires the lock as -n and -w say.
//
// -w bounds the wait for a holder, so the first request has --store-timeout instead. As in flock, the default, -x and
// -s are modes of one lock. The backend stores them as two kinds that cannot queue behind each other, so a lock that is
// held as the other kind is polled.
func (r *request) acquire(ctx context.Context, c *pawl.Client) (*pawl.Lease, error) {
	lock := r.locker(c)
	waitCtx := ctx
	if r.wait > 0 {
		var stop context.CancelFunc
		waitCtx, stop = context.WithTimeout(ctx, r.wait-r.waitUsed)
		defer stop()
	}
	var lastHeld *pawl.HeldError
	polls := 0
	unexplained := 0 // mismatches for which no holder was found
	// On Kubernetes and S3, Lock observes an abandoned hold for its whole TTL, which is long after pawl acquire.
	for first := (r.nonblock || r.wait > 0 || r.detached) && !r.requeued; ; {
		var lease *pawl.Lease
		var err error
		deadline, _ := waitCtx.Deadline()
		brief := r.wait > 0 && time.Until(deadline) < time.Second
		if first {
			tryCtx, stop := context.WithTimeout(ctx, r.g.Timeout)
			lease, err = lock.TryLock(tryCtx)
			stop()
		} else {
			lease, err = lock.Lock(waitCtx)
		}
		if err == nil {
			return lease, nil
		}
		poll := r.wait > 0 && errors.Is(err, pawl.ErrUnavailable) // Lock retries only for a TTL.
		if errors.Is(err, pawl.ErrMismatch) && r.permits == 0 {
			held, free := r.heldAsOtherKind(ctx, c, err)
			unexplained++
			if held == nil && free && unexplained < 5 {
				continue // the holder has released it in the meantime
			}
			if held == nil {
				return nil, err
			}
			err = held
			poll = true
			unexplained = 0
		}
		if held, ok := errors.AsType[*pawl.HeldError](err); ok {
			lastHeld = held
		} else if lastHeld != nil && waitCtx.Err() != nil && (brief || !errors.Is(err, pawl.ErrUnavailable)) {
			err = lastHeld // -w ended while a request was in flight, which says nothing about the backend
		}
		if r.nonblock || waitCtx.Err() != nil || (!first && !poll) {
			return nil, err
		}
		first = false
		if poll {
			backoff := task.Backoff(20*time.Millisecond, 500*time.Millisecond, polls)
			select {
			case <-time.After(backoff/2 + rand.N(backoff/2)):
				polls++
			case <-waitCtx.Done():
				return nil, err
			}
		}
	}
}

// heldAsOtherKind explains a mismatch. held is set if the name is in use as a mutex or a read-write lock. Otherwise
// free says whether it is not in use at all.
func (r *request) heldAsOtherKind(ctx context.Context, c *pawl.Client, err error) (held *pawl.HeldError, free bool) {
	ctx, stop := context.WithTimeout(ctx, r.g.Timeout)
	defer stop()
	info, inspectErr := c.Inspect(ctx, r.name)
	kind := driver.KindOf(info.Kind)
	if m, ok := errors.AsType[*driver.MismatchError](err); ok && m.Have != 0 {
		kind = m.Have
	}
	if kind.Family() != driver.Exclusive && kind.Family() != driver.Read {
		return nil, kind == 0 && inspectErr == nil
	}
	held = &pawl.HeldError{Name: r.name}
	if len(info.Holders) > 0 {
		held.Holder = info.Holders[0]
	}
	return held, false
}

// notAcquired converts an error of acquire to an exit code and a message.
func (r *request) notAcquired(err error, waited time.Duration) error {
	held, ok := errors.AsType[*pawl.HeldError](err)
	if !ok {
		f := r.target.Failure(err)
		if errors.Is(err, pawl.ErrMismatch) {
			f.Text += ". Use another name, or the flags of its other users. All users of a semaphore must pass --permits"
		}
		return f
	}
	if r.skip {
		return &exit.Failure{Code: exit.OK}
	}
	text := "busy with other callers"
	if h := held.Holder; h.Label != "" || h.ID != "" {
		if h.Remaining == 0 {
			h.Remaining = held.Remaining
		}
		text = cmdkit.HeldBy([]pawl.Holder{h})
	}
	if !r.nonblock {
		text += "; timed out after " + console.Short(r.waitUsed+waited)
	}
	return &exit.Failure{Code: r.conflict, Err: held, Text: fmt.Sprintf("%q: %s (exit %d)", r.name, text, r.conflict)}
}
