package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// causes are the causes with which steps cancel their contexts. Most are pawl's own errors about another lock, which a
// call must not mistake for its own outcome.
var causes = map[string]error{
	"canceled":    context.Canceled,
	"held":        &pawl.HeldError{Name: "another"},
	"unavailable": fmt.Errorf("another lock: %w: %w", pawl.ErrUnavailable, driver.ErrNotDone),
	"lost":        &pawl.LostError{Name: "another", Reason: pawl.Expired},
	"invalid":     fmt.Errorf("another lock: %w", pawl.ErrInvalid),
	"closed":      fmt.Errorf("another client: %w", pawl.ErrClosed),
}

// defaultTimeout bounds a call that has no timeout, and would otherwise run for ever or could deadlock.
const defaultTimeout = 2 * time.Second

// caller is the goroutine that makes a call.
type caller struct {
	*Call
	runner *Runner
	client *pawl.Client    // with the options of the step
	parent context.Context // for work after Lock
	ctx    context.Context // for the call: parent with the timeout of the step
	stop   func()          // releases ctx
}

// call runs one call of a step. outer are the leases that ctx carries.
func (r *Runner) call(ctx context.Context, p *Process, s *Step, outer []*Lease) {
	if s.WithoutCancel {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(p.ctx, cancel)()
	}
	c := r.begin(ctx, p, s, outer)
	c.end(operationNamed(s.Do).run(c))
}

func (r *Runner) begin(ctx context.Context, p *Process, s *Step, outer []*Lease) *caller {
	call := &Call{Step: s, Process: p, Outer: outer}
	c := &caller{Call: call, runner: r, client: p.client.With(s.options()), parent: ctx}
	r.update(func() {
		r.history.Calls = append(r.history.Calls, c.Call)
		c.ID = r.part.ID*callsPerPart + len(r.history.Calls)
		c.Began = r.eventLocked("%v calls %s %v, try: %v, inside %v", c.Call, s.Do, s.Locks, c.tries(), outer)
	})
	c.bound()
	return c
}

func (s *Step) options() pawl.Options {
	return pawl.Options{TTL: s.ttl(), Wait: s.Wait.Std(), MinHold: s.MinHold.Std(), MaxHold: s.MaxHold.Std(),
		Linger: s.Linger.Std(), Span: s.Span, NoKeepalive: s.NoKeepalive, NoReentry: s.NoReentry, AsyncUnlock: s.AsyncUnlock}
}

func (s *Step) ttl() time.Duration { return cmp.Or(s.TTL.Std(), defaultTTL) }

// bound sets the context of the call.
func (c *caller) bound() {
	timeout := c.Step.Timeout.Std()
	if operationNamed(c.Step.Do).endless || c.mayDeadlock() {
		timeout = cmp.Or(timeout, defaultTimeout)
	}
	ctx, cancel := context.WithCancelCause(c.parent)
	interrupt := func() { cancel(causes[c.Step.Cause]) }
	if c.Step.AfterRequests > 0 {
		c.Process.duringRequest(c.Step.AfterRequests, interrupt)
	}
	stopTimer := func() {}
	if timeout > 0 && c.Step.Cause == "" {
		ctx, stopTimer = context.WithTimeout(ctx, timeout)
	} else if timeout > 0 {
		timer := time.AfterFunc(timeout, interrupt)
		stopTimer = func() { timer.Stop() }
	}
	c.ctx = ctx
	stopWatching := context.AfterFunc(ctx, c.noteCancellation)
	c.stop = func() {
		stopWatching()
		stopTimer()
		cancel(nil)
	}
}

// mayDeadlock reports whether the call holds a lease, and can wait for other leases than those nested in it.
func (c *Call) mayDeadlock() bool {
	return slices.ContainsFunc(c.Outer, func(outer *Lease) bool {
		lock := c.Step.Locks[0]
		return c.Step.Do != "lock" || c.Step.NoReentry || !lock.Kind.reentrant() || lock.Name != outer.Name ||
			outer.Call.Step.NoReentry || lock.Kind.family() != outer.Kind.family()
	})
}

func (c *caller) noteCancellation() {
	deadline := errors.Is(c.ctx.Err(), context.DeadlineExceeded)
	c.runner.update(func() {
		if c.Cancelled == 0 && c.Ended == 0 {
			c.Cancelled = c.runner.eventLocked("%v is cancelled", c.Call)
			c.Deadline = deadline
		}
	})
}

func (c *caller) end(err error) {
	if c.ctx.Err() != nil {
		c.noteCancellation()
	}
	c.runner.update(func() {
		c.Err = err
		c.Ended = c.runner.eventLocked("%v returns %v", c.Call, err)
		c.Answered = cmp.Or(c.Answered, c.Ended)
	})
	c.stop()
}
