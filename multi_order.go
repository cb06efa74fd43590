package pawl

import (
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// This file decides in which order a pass of Multi.Lock acquires the locks, and for which of them it may wait.
//
// A semaphore is early if it precedes another kind of lock in the lock order. Its permits would be idle during a wait for
// that lock, although callers that do not need it could use them.

// passStrategy says how a pass treats the early semaphores. A call moves on to the next strategy when it is refused a
// lock that its current one restricts to a try:
//
//	tryOthers --another lock is busy--> tryPermitsLast --no permit is free--> waitInOrder
//
// It does not begin with tryPermitsLast, because a permit that is only tried gets no hand-off. Without early
// semaphores, all strategies are the same.
type passStrategy uint8

const (
	tryOthers      passStrategy = iota // wait for them, and only try the other kinds of lock that follow
	tryPermitsLast                     // wait for the other locks, and then try them
	waitInOrder                        // wait for every lock
)

// advanceStrategy moves on to the next strategy. waitInOrder restricts no lock, so it is never left.
func (s *lockSet) advanceStrategy() { s.strategy++ }

func (s *lockSet) findEarlySemaphores() {
	for i, t := range s.locks {
		if t.kind == driver.Permits && slices.ContainsFunc(s.locks[i:], isNoSemaphore) {
			s.early = append(s.early, i)
		}
	}
}

func isNoSemaphore(t *target) bool { return t.kind != driver.Permits }

// isPostponed reports whether the strategy moves lock i to the end of a pass.
func (s *lockSet) isPostponed(i int) bool {
	return s.strategy == tryPermitsLast && slices.Contains(s.early, i)
}

// strategyRestricts reports whether the strategy forbids a wait for lock i while others are held.
func (s *lockSet) strategyRestricts(i int) bool {
	if s.strategy == tryOthers && len(s.early) > 0 {
		return i > s.early[0] && isNoSemaphore(s.locks[i])
	}
	return s.isPostponed(i)
}

// mustNotWaitFor reports whether a pass that begins with the lock first may only try the lock i. That has one of two
// reasons: i precedes first in the lock order, so that a wait could deadlock, or the strategy restricts i.
func (s *lockSet) mustNotWaitFor(i, first int) bool {
	return i < first || i > first && s.strategyRestricts(i)
}

// firstInOrder returns the index of the first lock that is not postponed.
func (s *lockSet) firstInOrder() (i int) {
	for s.isPostponed(i) {
		i++
	}
	return i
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
