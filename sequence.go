package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// lockSequence acquires the locks of one call of All or Striped.Any, which share a deadline. The deadline may pass
// during a request for a free lock although the call has spent its time on another one. That is contention, and not a
// backend that fails to respond.
type lockSequence struct {
	total, held time.Duration // spent on all locks, and on those that had another holder
	name        string        // the last of those
}

func (s *lockSequence) lock(ctx context.Context, t *target) (*Lease, error) {
	return s.measure(t, func() (*Lease, error) { return t.Lock(ctx) })
}

func (s *lockSequence) tryLock(ctx context.Context, t *target) (*Lease, error) {
	return s.measure(t, func() (*Lease, error) { return t.TryLock(ctx) })
}

// measure calls acquire, and adds up the time that it takes.
func (s *lockSequence) measure(t *target, acquire func() (*Lease, error)) (*Lease, error) {
	begin := driver.Now()
	l, err := acquire()
	took := driver.Now().Sub(begin)
	s.total += took
	if errors.Is(err, ErrHeld) || l != nil && l.wasHeldSince(begin) {
		s.held += took
		s.name = t.name
	}
	return l, err
}

// addHeld counts d as a wait for t, which is known to have had another holder.
func (s *lockSequence) addHeld(t *target, d time.Duration) {
	s.total += d
	s.held += d
	s.name = t.name
}

// blame returns err, or a *HeldError if err only says that ctx has ended and other holders took most of the time.
func (s *lockSequence) blame(ctx context.Context, err error) error {
	if ctx.Err() == nil || 2*s.held <= s.total {
		return err
	}
	if _, ok := errors.AsType[*interruptedError](err); !ok {
		return err
	}
	return &HeldError{Name: s.name, Waiters: -1, cause: context.Cause(ctx)}
}

// wasHeldSince reports whether the lock of l is known to have had another holder after t.
func (l *Lease) wasHeldSince(t driver.Instant) bool {
	c := l.h.client.core
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.h.q != nil && l.h.q.lastBusy() > t
}
