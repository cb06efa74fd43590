package redlock

import (
	"errors"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// A reader or a waiter for permits that has priority (split.go) may have other waiters ahead at some members. Usually
// each of them gets a vote in turn and releases it, which takes two or three round trips. But several claims can have
// priority, and a waiter that needs more can stand between them. Their votes block it, so it has none to release.
//
// So such a claim polls its positions. It keeps its votes while it moves up, and releases them when it does not.

const (
	pollRoundTrips  = 1 // between two attempts
	stallRoundTrips = 4 // without moving up, after which it releases its votes
)

// isShared reports whether a member can vote for other claims too.
func (c *claim) isShared() bool { return c.req.Kind == driver.Permits || c.req.Kind == driver.Read }

// notePositionLocked records the response to a request for a vote.
func (c *claim) notePositionLocked(v *voter, err error) {
	ahead := -1 // unknown
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		ahead = held.Ahead
	}
	if err == nil || ahead >= 0 && ahead < v.ahead {
		c.movedAt = driver.Now()
	}
	v.ahead = ahead
}

// isBehindWaiter reports whether the member has refused the claim, and has another waiter ahead of it.
func (v *voter) isBehindWaiter() bool { return v.refused() && v.ahead > 0 }

// schedulePollLocked schedules another attempt if the claim must find out whether it moves up.
func (c *claim) schedulePollLocked() {
	if c.phase != phaseWaiting || c.retryAt != 0 || !c.isShared() {
		return
	}
	if c.hasPriorityLocked() && c.countLocked((*voter).isBehindWaiter) > 0 {
		c.retryAt = c.attempt.ended().Add(pollRoundTrips * c.attempt.roundTrip())
	}
}

// keepSharedVoteUntilLocked is keepVoteUntilLocked for a shared claim with priority.
func (c *claim) keepSharedVoteUntilLocked(v *voter) driver.Instant {
	// Other waiters may be slower than this one, so its patience grows with each failure.
	patience := task.Backoff(stallRoundTrips*c.attempt.roundTrip(), c.timeout(), c.splits)
	stalled := func(v *voter) bool { return v.isBehindWaiter() && v.refusedAt.Sub(c.movedAt) >= patience }
	if c.countLocked(stalled) > 0 {
		return c.attempt.ended()
	}
	// A hold lasts no longer than its oldest vote.
	oldest := v.vote.sent.Add(max(c.req.TTL/2, c.timeout()))
	return min(c.movedAt.Add(c.timeout()), oldest)
}
