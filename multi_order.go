package pawl

import (
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// This file decides in which order a pass of Multi.Lock acquires the locks, and for which of them it may wait.

// postponeSemaphores moves the semaphores that precede another kind of lock to the end of each pass. Their permits would
// be idle during the wait for that lock, although callers that do not need it could use them.
//
// A postponed semaphore is out of the lock order, so it is only tried. If that fails, the call postpones none any more.
func (s *lockSet) postponeSemaphores() {
	isOtherKind := func(t *target) bool { return t.kind != driver.Permits }
	for i, t := range s.locks {
		if !isOtherKind(t) && slices.ContainsFunc(s.locks[i:], isOtherKind) {
			s.postponed = append(s.postponed, i)
		}
	}
}

func (s *lockSet) isPostponed(i int) bool { return slices.Contains(s.postponed, i) }

// firstInOrder returns the index of the first lock that is not postponed.
func (s *lockSet) firstInOrder() (i int) {
	for s.isPostponed(i) {
		i++
	}
	return i
}

// isOnlyTried reports whether a pass that begins with the lock first must not wait for the lock i.
func (s *lockSet) isOnlyTried(i, first int) bool {
	return i != first && (i < first || s.isPostponed(i))
}

// passOrder yields the locks with their indexes: in the lock order, but the postponed ones last.
func (s *lockSet) passOrder(yield func(int, *target) bool) {
	for _, postponed := range []bool{false, true} {
		for i, t := range s.locks {
			if s.isPostponed(i) == postponed && !yield(i, t) {
				return
			}
		}
	}
}
