package workload

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

// errWork is the error of a step that fails.
var errWork = errors.New("the work failed")

// granted records a new lease, whose context is ctx.
func (c *caller) granted(ctx context.Context, lock Lock, handle *pawl.Lease) *Lease {
	l := &Lease{Lock: lock, Call: c.Call, Hold: handle.ID(), Token: handle.Token(), handle: handle, ctx: ctx}
	l.Root = l
	if c.runner.part.Requested != nil {
		l.Requested = c.runner.part.Requested(l.Hold)
	}
	if i := slices.IndexFunc(c.Outer, l.reentered); i >= 0 {
		l.Root = c.Outer[i].Root
	}
	r := c.runner
	r.update(func() {
		l.Granted = r.eventLocked("%v is granted, hold %s", l, l.Hold)
		c.Answered = cmp.Or(c.Answered, l.Granted)
		c.Leases = append(c.Leases, l)
		r.history.Leases = append(r.history.Leases, l)
		r.open = append(r.open, l)
	})
	r.observe(lock.Name)
	return l
}

// grantedIn records the new leases that ctx carries.
func (c *caller) grantedIn(ctx context.Context, locks []Lock) []*Lease {
	var leases []*Lease
	for _, lock := range locks {
		leases = append(leases, c.granted(ctx, lock, pawl.FromContext(ctx, lock.Name)))
	}
	return leases
}

// callback is the function that methods such as Do call.
func (c *caller) callback(ctx context.Context, locks ...Lock) error {
	return c.work(ctx, c.grantedIn(ctx, locks)...)
}

// work starts the nested steps and takes the time of the step. It returns the result of the step's function.
func (c *caller) work(ctx context.Context, leases ...*Lease) error {
	nestedDone := c.startNested(ctx, leases)
	workCtx := ctx
	if c.Step.IgnoresLoss {
		workCtx = c.Process.ctx
	}
	if c.runner.part.Work != nil {
		c.runner.part.Work(workCtx, leases[0].Lock, leases[0].handle)
	}
	finished := task.Sleep(workCtx, c.Step.Work.Std())
	if nestedDone != nil && !c.Step.UnlockEarly {
		select {
		case <-nestedDone:
		case <-ctx.Done():
		}
	}

	for _, l := range leases {
		c.runner.observe(l.Name)
		reason := reasonOf(l.handle.Err())
		left := time.Until(l.handle.Deadline())
		c.runner.update(func() {
			l.Finished = finished
			l.Lost = reason
			if reason != "" && l.Invalid == 0 {
				l.Invalid = c.runner.nowLocked()
			}
			l.TimeLeft = left
			l.Done = c.runner.eventLocked("%v ends its work, finished: %v, lost: %q", l, finished, reason)
		})
	}
	switch {
	case !finished:
		return context.Cause(ctx)
	case c.Step.Fails:
		return errWork
	}
	return nil
}

// startNested returns a channel that is closed when the nested steps have ended, or nil if there are none.
func (c *caller) startNested(ctx context.Context, leases []*Lease) <-chan struct{} {
	if len(c.Step.Nested) == 0 {
		return nil
	}
	outer := slices.Concat(c.Outer, leases)
	var nested sync.WaitGroup
	for _, s := range c.Step.Nested {
		nested.Add(1)
		c.runner.after(context.Background(), 0, func() {
			defer nested.Done()
			if task.Sleep(c.Process.ctx, s.At.Std()) {
				c.runner.call(ctx, c.Process, s, outer)
			}
		})
	}
	done := make(chan struct{})
	go func() {
		nested.Wait()
		close(done)
	}()
	return done
}

func (c *caller) unlock(l *Lease) {
	r := c.runner
	r.update(func() { l.Unlocking = r.nowLocked() })
	err := l.handle.Unlock()
	again := l.handle.Unlock()
	r.update(func() {
		l.UnlockErr = err
		l.UnlockedTwice = again == nil
		l.Unlocked = r.eventLocked("%v is unlocked: %v", l, err)
	})
}

// reasonOf returns "" unless err reports a loss.
func reasonOf(err error) pawl.Reason {
	if lost, ok := errors.AsType[*pawl.LostError](err); ok {
		return lost.Reason
	}
	return ""
}

// observe records which open leases of a name, or with "" of all names, are still valid, live and protected. It reads
// the moment first. A lease that has a property afterwards also had it at that moment, however slow this goroutine is.
func (r *Runner) observe(name string) {
	var leases []*Lease
	var now Moment
	r.update(func() {
		now = r.nowLocked()
		r.open = slices.DeleteFunc(r.open, func(l *Lease) bool {
			return l.Call.Process.Exit == Crashed || l.Done != 0 && l.Call.Ended != 0
		})
		for _, l := range r.open {
			if name == "" || l.Name == name {
				leases = append(leases, l)
			}
		}
	})
	for _, l := range leases {
		live := l.ctx.Err() == nil // before Err, which would cancel a context that is overdue
		valid := l.handle.Err() == nil
		deadline := l.handle.Deadline()
		beforeDeadline := time.Until(deadline) > 0
		r.update(func() {
			if live {
				l.Live = max(l.Live, now)
			}
			if valid {
				l.Valid = max(l.Valid, now)
				l.Overdue = l.Overdue || now > deadline.Sub(r.history.Start)+r.history.Traits.Slack
			} else if l.Invalid == 0 {
				l.Invalid = r.nowLocked()
			}
			if beforeDeadline && l.Done == 0 {
				l.Protected = max(l.Protected, now)
			}
		})
	}
}
