package pawl

import (
	"context"
	"fmt"
)

// errNoLease is the error of a nil Lease.
var errNoLease = fmt.Errorf("%w: there is no lease: did Lock fail, "+
	"or does FromContext name a lock that the context does not carry?", ErrNotHeld)

type leaseKey struct{}

// leaseStack lists the leases that a context carries, innermost first.
type leaseStack struct {
	l     *Lease
	outer *leaseStack
}

func leasesOf(ctx context.Context) *leaseStack {
	s, _ := ctx.Value(leaseKey{}).(*leaseStack)
	return s
}

// leaseCancel is an element in a lease's list of the contexts that end with it.
type leaseCancel struct {
	ctx        context.Context // set only in Lease.own
	cancel     context.CancelCauseFunc
	stop       func() bool // stops the AfterFunc that removes the element; may be nil
	next, prev *leaseCancel
}

// newContext implements Context.
func (l *Lease) newContext(parent context.Context) context.Context {
	outer := leasesOf(parent)
	if parent.Done() == nil {
		return &leaseContext{mergedContext{l.ownContext(), parent}, leaseStack{l, outer}}
	}
	ctx, cancel := context.WithCancelCause(context.WithValue(parent, leaseKey{}, &leaseStack{l, outer}))
	e := &leaseCancel{cancel: cancel}
	c := l.h.client.core
	c.mu.Lock()
	cause := l.cause
	if cause == nil {
		l.addCancelLocked(e)
		e.stop = context.AfterFunc(ctx, func() { l.removeCancel(e) })
	}
	c.mu.Unlock()
	if cause != nil {
		cancel(cause)
	}
	return ctx
}

// leaseContext is the context of a lease under a parent that never ends. The lease has no reference to it, so it is
// garbage as soon as its user drops it.
type leaseContext struct {
	mergedContext
	stack leaseStack
}

func (c *leaseContext) Value(key any) any {
	if key == (leaseKey{}) {
		return &c.stack
	}
	return c.mergedContext.Value(key)
}

// ownContext returns the context that ends only with the lease.
func (l *Lease) ownContext() context.Context {
	c := l.h.client.core
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.own == nil {
		l.own = &leaseCancel{}
		l.own.ctx, l.own.cancel = context.WithCancelCause(context.Background())
		if l.cause == nil {
			l.addCancelLocked(l.own)
		} else {
			l.own.cancel(l.cause)
		}
	}
	return l.own.ctx
}

func (l *Lease) addCancelLocked(e *leaseCancel) {
	e.next = l.cancels
	if e.next != nil {
		e.next.prev = e
	}
	l.cancels = e
}

// removeCancel drops a context that ended before the lease.
func (l *Lease) removeCancel(e *leaseCancel) {
	c := l.h.client.core
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.cause != nil {
		return
	}
	if e.prev == nil {
		l.cancels = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next != nil {
		e.next.prev = e.prev
	}
}

// cancelLocked ends the lease as its holder sees it: Err, Done and its contexts. It does not change the hold.
func (l *Lease) cancelLocked(cause error, after *deferred) {
	if l.cause != nil {
		return
	}
	l.cause = cause
	if first := l.cancels; first != nil {
		l.cancels = nil
		after.add(func() {
			for e := first; e != nil; e = e.next {
				if e.stop != nil {
					e.stop()
				}
				e.cancel(cause)
			}
		})
	}
	l.nesting.wakeFirst()
}
