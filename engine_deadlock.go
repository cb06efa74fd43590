package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file reports waits that may be deadlocks, from the leases that a context carries. It only reports: it never ends
// a wait or a lease.

// longWait is how long a suspicious wait lasts before it is reported.
const longWait = time.Second

var errOwnLease = errors.New("a Lock waits for a lease that its own context carries and that it cannot re-enter: " +
	"unlock that lease first")

// watchForDeadlock reports a Lock of t that waits for longWait, if the leases in ctx suggest a deadlock. Contention
// between goroutines is normal and is not reported. The caller calls stop when the wait ends.
func (t *target) watchForDeadlock(ctx context.Context) (stop func()) {
	var report func()
	if leasesOf(ctx) == nil {
		return func() {}
	} else if t.blockedByOwnLease(ctx) {
		report = func() { t.noticeOnce(OwnLease, errOwnLease) }
	} else if l := t.outOfOrderLease(ctx); l != nil {
		report = func() {
			t.noticeOnce(OutOfOrder, fmt.Errorf("waited for under %q, which follows %q in the lock order: %w",
				l.Name(), t.name, ErrOrder))
		}
	} else {
		return func() {}
	}
	timer := time.AfterFunc(longWait, report)
	return func() { timer.Stop() }
}

// blockedByOwnLease reports whether t cannot be acquired until a lease that ctx carries is unlocked.
func (t *target) blockedByOwnLease(ctx context.Context) bool {
	if t.outerLease(ctx) != nil {
		return false
	}
	permits, counted := t.permits, map[*Lease]bool{}
	for s := leasesOf(ctx); s != nil; s = s.outer {
		h := s.lease.hold
		bothRead := t.kind == driver.Read && h.Kind == driver.Read
		if !t.names(s.lease) || counted[s.lease] || s.lease.Err() != nil || bothRead {
			continue
		}
		counted[s.lease] = true
		permits += h.Permits
		if t.kind != driver.Permits || permits > h.limit {
			return true
		}
	}
	return false
}

// outOfOrderLease returns a live lease in ctx that follows t in the lock order, or nil. An election has no place in
// that order.
func (t *target) outOfOrderLease(ctx context.Context) *Lease {
	if t.kind == driver.Leader {
		return nil
	}
	for s := leasesOf(ctx); s != nil; s = s.outer {
		l := s.lease
		if !l.unordered && t.compare(&target{client: l.hold.client, name: l.Name()}) < 0 && l.Err() == nil {
			return l
		}
	}
	return nil
}

// watchInnerLeases reports a lease nested in l that still holds the lock longWait after l was unlocked.
func (l *Lease) watchInnerLeases() {
	c := l.hold.client
	time.AfterFunc(longWait, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for inner := l.hold.leases; inner != nil && !c.closed; inner = inner.next {
			if inner.nestedIn(l) {
				c.Mutex(l.hold.Name).notice(InnerLease, errors.New("a lease was unlocked, but one that re-entered it "+
					"was not, and still holds the lock: unlock that one too"))
				return
			}
		}
	})
}
