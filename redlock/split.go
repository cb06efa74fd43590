package redlock

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Waiters queue at every member. Members in Redis and in memory order them by driver.Request.Arrival and then by ID, so
// they agree. But a free member votes for the first request that reaches it, and other members have
// no Arrival. So several waiters can each get some votes, and none a majority. This file resolves such a split vote: the
// waiter that the first working member voted for has priority and keeps its votes, and the others release theirs.
// Clients that list the members in different orders fall back on the timeout of a kept vote.
//
// Releasing a vote costs the position in that member's queue, and only its Arrival gets a waiter that position back.
// Without it, a waiter that rejoined each queue right after losing it could stay out of step for ever, and get one vote
// at a time while others win with the rest. So it stays out of those queues until too few positions are left for a
// grant, and then rejoins them all at once.

const (
	minSplitDelay = 2 * time.Millisecond
	maxSplitDelay = 500 * time.Millisecond

	maxKeptRoundTrips = 6 // for which a waiter keeps a vote if a rival may have priority
)

// keepVoteUntilLocked returns until when a waiter without a majority keeps a vote.
func (c *claim) keepVoteUntilLocked(v *voter) driver.Instant {
	failed, roundTrip := c.attempt.ended(), c.attempt.roundTrip()
	latest := v.vote.sent.Add(c.timeout())
	switch {
	case v.err != nil: // it cannot count
		return failed
	case c.need == c.driver.majority && c.holderLocked() != nil:
		// Its release may be on the way to the other members. Where a grant needs more votes, it may be a waiter.
		return min(failed.Add(4*roundTrip), latest)
	case c.isOutOfOrderLocked(v):
		// Priority would not help it: the waiters ahead would release their votes, and get their positions back.
	case c.hasPriorityLocked() && c.mismatchesFirstLocked():
		// That member may have voted for a rival with priority, or may be of no use to anyone.
		return min(v.vote.sent.Add(maxKeptRoundTrips*roundTrip), latest)
	case c.hasPriorityLocked() && c.isShared():
		return c.keepSharedVoteUntilLocked(v)
	case c.hasPriorityLocked():
		return latest
	}
	// Each attempt moves failed, so a waiter that retries without a pause needs a limit that counts from the vote.
	return min(failed.Add(roundTrip), v.vote.sent.Add(maxKeptRoundTrips*roundTrip), latest)
}

// isOutOfOrderLocked reports whether the claim got a vote without waiting, while another member has a waiter ahead of it.
// A shared claim may fit beside that waiter: see split_shared.go.
func (c *claim) isOutOfOrderLocked(v *voter) bool {
	return !v.vote.afterWait && !c.isShared() && c.countLocked((*voter).isBehindWaiter) > 0
}

// hasPriorityLocked reports whether the first member that voted or refused has voted.
func (c *claim) hasPriorityLocked() bool {
	for i := range c.voters {
		if v := &c.voters[i]; v.hasPosition() || errors.Is(v.err, driver.ErrHeld) {
			return v.hasVote()
		}
	}
	return false
}

// mismatchesFirstLocked reports whether the name has another kind or limit at a member before the claim's first vote.
func (c *claim) mismatchesFirstLocked() bool {
	first := slices.IndexFunc(c.voters, func(v voter) bool { return v.hasVote() || errors.Is(v.err, driver.ErrMismatch) })
	return first >= 0 && !c.voters[first].hasVote()
}

// hasPosition reports whether the member has voted, or works and has the claim in its queue.
func (v *voter) hasPosition() bool {
	return v.hasVote() || (v.state == queued && (v.err == nil || errors.Is(v.err, driver.ErrHeld)))
}

// mustRejoinLocked reports whether a waiter has too few positions left for a grant.
func (c *claim) mustRejoinLocked() bool { return c.countLocked((*voter).hasPosition) < c.need }

// rejoinLocked schedules another attempt if a waiter that has released a vote must rejoin the queues.
func (c *claim) rejoinLocked() {
	if c.retryAt == 0 && c.mustRejoinLocked() {
		delay := task.Backoff(c.attempt.roundTrip(), maxSplitDelay, c.splits)
		c.retryAt = driver.Now().Add(jitter(delay))
		c.splits++
	}
}

// holderLocked returns the hold that a majority of the members named in their refusals, or nil.
func (c *claim) holderLocked() *driver.HeldBy {
	counts := map[string]int{}
	for i := range c.voters {
		if held, ok := errors.AsType[*driver.HeldError](c.voters[i].err); ok && held.By.ID != "" {
			counts[held.By.ID]++
			if counts[held.By.ID] == c.driver.majority {
				return &held.By
			}
		}
	}
	return nil
}

// jitter returns a random duration between d/2 and d.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2) }
