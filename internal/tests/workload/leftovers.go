package workload

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

// findLeftovers waits until nothing excuses a name for being in use. A new process must then find each name free, and
// be able to acquire it.
func (r *Runner) findLeftovers() {
	a := r.settle()
	if a == nil {
		return
	}
	p := r.start(-1)
	client := p.client.With(pawl.Options{TTL: defaultTTL})
	for _, name := range a.names {
		if a.excuses[name].overlaps(span{forever, forever}) {
			continue
		}
		if problem := probe(r.ctx, client, a, name); problem != "" {
			r.update(func() { r.history.Leftovers = append(r.history.Leftovers, name+" "+problem) })
		}
	}
}

// settle blocks until all excuses have ended, and returns the analysis that says so. It returns nil after Abort.
func (r *Runner) settle() *analysis {
	for r.ctx.Err() == nil {
		r.mu.Lock()
		a := analyze(r.history)
		wait := a.settled() - r.nowLocked()
		pending := r.disturbing
		r.mu.Unlock()
		switch {
		case wait > 0:
			task.Sleep(r.ctx, wait)
		case pending == 0:
			return a
		case wait < -maxSilence:
			r.Abort("stuck", "%d requests that got no response have not timed out", pending)
		default:
			task.Sleep(r.ctx, recoveryTime)
		}
	}
	return nil
}

// probe returns what is wrong with a name that should be free, or "".
func probe(ctx context.Context, client *pawl.Client, a *analysis, name string) string {
	info, err := client.Inspect(ctx, name)
	switch {
	case err != nil:
		return fmt.Sprintf("cannot be inspected: %v", err)
	case len(info.Holders) > 0:
		return fmt.Sprintf("is held by %v, hold %s, for another %v", info.Holders[0], info.Holders[0].ID,
			info.Holders[0].Remaining)
	case info.Waiters > 0 && !a.anyExit() && len(a.Disturbances) == 0:
		return fmt.Sprintf("has %d waiters", info.Waiters)
	}
	l, err := client.Mutex(name).TryLock(ctx)
	if errors.Is(err, pawl.ErrMismatch) && a.Traits.ForeignKinds && len(a.limits[name]) > 0 &&
		a.damaged(name, span{0, forever}) {
		return ""
	}
	if errors.Is(err, pawl.ErrMismatch) { // a name that nobody holds can keep its kind until its entry expires
		task.Sleep(ctx, a.maxTTL+recoveryTime)
		l, err = client.Mutex(name).TryLock(ctx)
	}
	if err == nil {
		err = l.Unlock()
	}
	if err != nil {
		return fmt.Sprintf("cannot be locked and unlocked: %v", err)
	}
	return ""
}
