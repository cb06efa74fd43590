package pawl

import (
	"context"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
)

// This file implements re-entry: a Lock whose context carries a lease of the same lock gets a lease nested in that one.
//
// The leases that are nested directly in one lease exclude each other: at any time there is one of them, or several
// readers. So two goroutines that share a lease's Context never re-enter it at the same time, while a call that
// descends from the holder does not wait (Moss, Nested Transactions, 1981: every other holder of a lock must be an
// ancestor).

var errOuterUnlocked = fmt.Errorf("the lease that this one re-entered was unlocked: %w", ErrNotHeld)

// upgradeError refuses a write lock inside a read lease. It matches ErrMismatch, whose own text would mislead here.
type upgradeError struct{}

func (upgradeError) Error() string {
	return "this context holds the read lock, which cannot be upgraded: unlock it before writing"
}

func (upgradeError) Unwrap() error { return ErrMismatch }

// nesting links a lease to the one that it re-entered, and counts those nested directly in it.
type nesting struct {
	parent   *Lease // nil for an outermost lease
	children int
	reading  bool     // the children are readers
	left     bool     // the lease has left its hold; it counts as a child of parent until it has no children
	waiters  waitList // callers that wait to re-enter
}

// reentrant reports whether locks of this kind support re-entry.
func reentrant(k driver.Kind) bool {
	return k.Family() == driver.Exclusive || k.Family() == driver.Read
}

// outerLease returns the innermost live lease in ctx that t re-enters, or nil.
func (t *target) outerLease(ctx context.Context) *Lease {
	if t.client.opts.NoReentry || !reentrant(t.kind) {
		return nil
	}
	for s := leasesOf(ctx); s != nil; s = s.outer {
		if t.names(s.lease) && reentrant(s.lease.hold.Kind) && s.lease.Err() == nil {
			return s.lease
		}
	}
	return nil
}

// parent returns the lease that l re-entered, or nil.
func (l *Lease) parent() *Lease {
	if l.nesting == nil {
		return nil
	}
	return l.nesting.parent
}

// nestedIn reports whether l re-entered outer, directly or not.
func (l *Lease) nestedIn(outer *Lease) bool {
	for p := l.parent(); p != nil; p = p.parent() {
		if p == outer {
			return true
		}
	}
	return false
}

// isReader reports whether l is a read lease, perhaps one that is nested in a write lease.
func (l *Lease) isReader() bool {
	return l.hold.Kind == driver.Read || l.parent() != nil && l.parent().nesting.reading
}

// sharesHold reports whether other leases use the hold of l.
func (l *Lease) sharesHold() bool { return l.next != nil || l.prev != nil }

// wakeFirst wakes the first caller that waits to re-enter. n may be nil.
func (n *nesting) wakeFirst() {
	if n != nil && n.waiters.head != nil {
		n.waiters.head.wake()
	}
}

// admits reports whether w can re-enter now. A reader waits only for writers, and a writer for everybody ahead of it.
func (n *nesting) admits(w *waiter) bool {
	if w.target.kind != driver.Read {
		return n.children == 0 && n.waiters.head == w
	}
	for ahead := n.waiters.head; ahead != w; ahead = ahead.next {
		if ahead.target.kind != driver.Read {
			return false
		}
	}
	return n.children == 0 || n.reading
}

// reenter returns a lease nested in l, without a request. It returns nil, nil if l has ended meanwhile: the caller
// then re-enters a lease further out, or acquires the lock in the ordinary way.
func (l *Lease) reenter(ctx context.Context, t *target, mode acquireMode) (*Lease, error) {
	if have := l.hold.Kind; have.Family() != t.kind.Family() {
		return nil, lockerr.Wrap("lock", t.name, &driver.MismatchError{Have: have, Want: t.kind})
	}

	// Nothing is deferred here: ctx may panic while the mutex is unlocked, and w is in the list.
	c := l.hold.client.core
	w := c.newWaiter(t, mode)
	c.mu.Lock()
	if l.nesting == nil {
		l.nesting = &nesting{}
	}
	n := l.nesting
	n.waiters.push(w)
	for !l.tryReenterLocked(ctx, w) {
		c.mu.Unlock()
		w.sleep(ctx)
		c.mu.Lock()
	}
	n.waiters.remove(w)
	n.wakeFirst()
	c.mu.Unlock()

	lease, err := w.lease, w.err
	c.freeWaiter(w)
	return lease, err
}

// tryReenterLocked gives w its lease or its error, or returns false if w has to wait.
func (l *Lease) tryReenterLocked(ctx context.Context, w *waiter) bool {
	n, read := l.nesting, w.target.kind == driver.Read
	switch {
	case l.cause != nil && ctx.Err() == context.DeadlineExceeded: // A request would time out, and blame the backend.
		w.err = &HeldError{Name: w.target.name, Here: true, Waiters: -1, cause: context.Cause(ctx)}
	case l.cause != nil: // no lease and no error
	case l.hold.client.closed:
		w.err = lockerr.Wrap("lock", w.target.name, ErrClosed)
	case !read && l.isReader():
		w.err = lockerr.Wrap("lock", w.target.name, upgradeError{})
	case n.admits(w):
		n.children++
		n.reading = read
		w.lease = l.hold.newLease(l, l.token, driver.Now())
	case w.try:
		w.err = &HeldError{Name: w.target.name, Here: true, Waiters: -1}
	case ctx.Err() != nil:
		w.err = &HeldError{Name: w.target.name, Here: true, Waiters: -1, cause: context.Cause(ctx)}
	default:
		return false
	}
	return true
}

// setUnlockedLocked cancels l and the leases nested in it. Those keep the hold until they are unlocked too.
func (l *Lease) setUnlockedLocked(after *deferred) {
	l.unlocked = true
	l.cancelLocked(ErrNotHeld, after)
	if l.nesting == nil || l.nesting.children == 0 {
		return
	}
	for inner := l.hold.leases; inner != nil; inner = inner.next {
		if inner.nestedIn(l) {
			inner.cancelLocked(errOuterUnlocked, after)
		}
	}
	l.watchInnerLeases()
}

// leaveHoldLocked removes l from its hold and, once no lease is nested in l, from the lease that it re-entered.
func (l *Lease) leaveHoldLocked() {
	l.hold.removeLease(l)
	if l.nesting == nil {
		return
	}
	l.nesting.left = true
	for n := l.nesting; n.left && n.children == 0 && n.parent != nil; {
		n = n.parent.nesting
		n.children--
		n.wakeFirst()
	}
}
