package cli

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// locker returns the lock that the flags select.
func (j *job) locker(c *pawl.Client) pawl.Locker {
	switch {
	case j.shared:
		return c.RWMutex(j.name).RLocker()
	case j.exclusive:
		return c.RWMutex(j.name)
	case j.permits > 0:
		return c.Semaphore(j.name, j.permits)
	case j.fair:
		return c.FairMutex(j.name)
	}
	return c.Mutex(j.name)
}

// acquire acquires the lock as -n and -w say.
//
// -w bounds the wait for a holder, so the first request has --store-timeout instead. As in flock, the default, -x and
// -s are modes of one lock. The backend stores them as two kinds that cannot queue behind each other, so a lock that is
// held as the other kind is polled.
func (j *job) acquire(ctx context.Context, c *pawl.Client) (*pawl.Lease, error) {
	lock := j.locker(c)
	waitCtx := ctx
	if j.wait > 0 {
		var stop context.CancelFunc
		waitCtx, stop = context.WithTimeout(ctx, j.wait)
		defer stop()
	}
	var lastHeld *pawl.HeldError
	polls := 0
	unexplained := 0 // mismatches for which no holder was found
	for first := j.nonblock || j.wait > 0; ; {
		var lease *pawl.Lease
		var err error
		deadline, _ := waitCtx.Deadline()
		brief := j.wait > 0 && time.Until(deadline) < time.Second
		if first {
			tryCtx, stop := context.WithTimeout(ctx, j.g.timeout)
			lease, err = lock.TryLock(tryCtx)
			stop()
		} else {
			lease, err = lock.Lock(waitCtx)
		}
		if err == nil {
			return lease, nil
		}
		poll := false
		if errors.Is(err, pawl.ErrMismatch) && j.permits == 0 {
			held, free := j.heldAsOtherKind(ctx, c, err)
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
		if j.nonblock || waitCtx.Err() != nil || (!first && !poll) {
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
func (j *job) heldAsOtherKind(ctx context.Context, c *pawl.Client, err error) (held *pawl.HeldError, free bool) {
	ctx, stop := context.WithTimeout(ctx, j.g.timeout)
	defer stop()
	info, inspectErr := c.Inspect(ctx, j.name)
	kind := driver.KindOf(info.Kind)
	if m, ok := errors.AsType[*driver.MismatchError](err); ok && m.Have != 0 {
		kind = m.Have
	}
	if kind.Family() != driver.Exclusive && kind.Family() != driver.Read {
		return nil, kind == 0 && inspectErr == nil
	}
	held = &pawl.HeldError{Name: j.name}
	if len(info.Holders) > 0 {
		held.Holder = info.Holders[0]
	}
	return held, false
}

// notAcquired converts an error of acquire to an exit code and a message.
func (j *job) notAcquired(err error, waited time.Duration) error {
	held, ok := errors.AsType[*pawl.HeldError](err)
	if !ok {
		f := j.target.failure(err)
		if errors.Is(err, pawl.ErrMismatch) {
			f.text += ". Use another name, or the flags of its other users. All users of a semaphore must pass --permits"
		}
		return f
	}
	if j.skip {
		return &failure{code: exitOK}
	}
	text := "held by another process"
	if h := held.Holder; h.Label != "" || h.ID != "" {
		if h.Remaining == 0 {
			h.Remaining = held.Remaining
		}
		text = heldBy([]pawl.Holder{h})
	}
	if !j.nonblock {
		text += "; timed out after " + console.Short(waited)
	}
	return &failure{code: j.conflict, text: fmt.Sprintf("%q: %s (exit %d)", j.name, text, j.conflict)}
}
