package redlock

import (
	"bytes"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// claim is one hold, or the request for one. Its phase says what the members should have, and its voters say what each
// of them has. The coordinator (coordinator.go) sends the requests that close the gap.
type claim struct {
	driver   *Driver
	req      driver.Request
	notifier driverkit.Notifier

	mu       sync.Mutex // guards all that follows
	phase    phase
	voters   []voter // by member
	need     int     // votes that make a grant
	timer    *time.Timer
	awaiting []condition
	signal   driver.Signal // to be sent once mu is released; 0: none

	attempt attempt
	splits  int            // votes released because nobody had a majority
	movedAt driver.Instant // when it last got a vote, or moved up in a queue
	retryAt driver.Instant // when to notify the waiter after a split vote; 0: not at all

	grant     driver.Grant   // as reported to the client; zero until then
	lastToken int64          // the end of the token interval, which the members must know; 0: no tokens
	until     driver.Instant // a majority has the hold until then
	adopted   bool           // another process acquired it or may attach it, so any member may have it
	detached  bool           // this process no longer renews or releases it
	lostAt    driver.Instant // when members reported that no majority has it any more; 0: they did not

	end           driver.End
	endedAt       driver.Instant
	doubtReported bool // a Release has returned errReleaseInDoubt
}

// phase is what a claim wants from the members.
//
//	idle, waiting → voting     Try begins an attempt
//	voting → held              enough members have confirmed the token
//	voting → waiting           the name is held, and the request has Wait
//	voting → idle              the attempt failed for another reason
//	any → ended                Release or Leave, or the hold was lost or has expired
type phase uint8

const (
	phaseIdle    phase = iota // nothing; another attempt may follow
	phaseVoting               // a confirmed vote from each: an attempt is running
	phaseWaiting              // a position in the queue of each; votes are kept for a short time only
	phaseHeld                 // the hold and its last token at each
	phaseEnded                // nothing, for good
)

// voter is what one member has of a claim.
type voter struct {
	*member
	state   voterState
	busy    bool   // a request is in flight. There is never a second one, except for renewals
	stale   bool   // the response to that request may be out of date when it arrives
	version uint32 // changes with each request and each response
	err     error  // why the member is not asked again in this attempt; in phaseEnded, the result of the release

	queue      driver.Place // its position in the member's queue
	unanswered driver.Place // of a request with an unknown outcome, which only Leave can cancel
	unqueued   bool         // it lost its position along with a vote, and does not queue there for now: see split.go
	offered    int64        // the last offer that it was sent; 0: none
	vote       vote
	raised     int64 // the member has confirmed that it knows this token

	refusals  int            // in this attempt
	refusedAt driver.Instant // when the last one arrived
	ahead     int            // waiters ahead of the claim, by the last response; negative: unknown

	inDoubt  bool           // a release has failed, but may have been applied
	leftover bool           // the member has the claim among its leftovers
	retries  int            // failed cleanup requests
	retryAt  driver.Instant // of the next one
	expires  driver.Instant // the member drops the hold by itself then, which ends the cleanup
}

// voterState is the state of a claim at one member.
//
//	idle ⇄ queued → granted → confirmed      the usual path; a free name skips queued
//	idle, queued → unknown                   the response to a request for a vote was lost
//	granted, confirmed → releasing → idle    a vote is released, and may be requested again
//	queued, unknown → leaving → retired      as is releasing, if its outcome was ever unknown
type voterState uint8

const (
	idle      voterState = iota // the member has nothing
	queued                      // it refused, and will notify
	unknown                     // a request got no response: it may have voted, or may yet
	granted                     // it voted
	confirmed                   // with its vote or after it, it stored the token and showed that it has not restarted
	releasing                   // its vote is being released
	leaving                     // its queue position or unanswered request is being cancelled
	retired                     // it has nothing, and is never asked again: a late cleanup could delete a new vote
)

// vote is a member's grant.
type vote struct {
	token int64          // the member's proposal, and its own name for the hold; 0: none or not known
	clock int64          // the member's when it voted, in microseconds; 0: not reported
	limit int            // of a semaphore
	sent  driver.Instant // when it was requested
	until driver.Instant // the member keeps it until then

	afterWait bool // the claim was in the member's queue
}

// proposal returns what the member would have proposed without an offer. Another voter may have lost the last token,
// and have a clock that is behind it.
func (v vote) proposal() int64 { return max(v.token, v.clock) }

func (v *voter) hasVote() bool { return v.state == granted || v.state == confirmed }

// canBeAsked reports whether the member surely has no vote of the claim, and may be sent a request for one.
func (v *voter) canBeAsked() bool { return v.state == idle || v.state == queued }

// mustConfirm reports whether the member has voted, but has not yet confirmed the tokens up to last.
func (v *voter) mustConfirm(last int64) bool {
	return v.state == granted || (v.state == confirmed && v.raised < last)
}

// inCleanup reports whether a request that removes the claim from the member may still take effect.
func (v *voter) inCleanup() bool { return v.state >= releasing }

func newClaim(d *Driver, r driver.Request) *claim {
	r.Value = bytes.Clone(r.Value)
	c := &claim{driver: d, req: r, need: d.votesNeeded(r.Kind, r.Limit), voters: make([]voter, len(d.members))}
	c.notifier.Set(r.Notify)
	for i, m := range d.members {
		c.voters[i].member = m
	}
	return c
}

// countLocked returns the number of voters for which f is true.
func (c *claim) countLocked(f func(*voter) bool) (n int) {
	for i := range c.voters {
		if f(&c.voters[i]) {
			n++
		}
	}
	return n
}

// holdLocked names the claim to a member, by that member's own token where it is known. A member may refuse an ID for
// good once it was released without a token.
func (c *claim) holdLocked(v *voter) driver.Hold {
	h := c.req.Hold
	h.Token = v.vote.token
	return h
}

// current returns the grant and how long it is still trusted. ok is false if h is not this claim, or it has ended.
func (c *claim) current(h driver.Hold) (g driver.Grant, left time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.grant, c.until.Until(), c.phase == phaseHeld && c.lostAt == 0 && c.matchesLocked(h)
}

func (c *claim) matchesLocked(h driver.Hold) bool {
	return c.req.Name == h.Name && (h.Token == 0 || h.Token == c.grant.Token)
}

// onSignal handles what a member reports by itself.
func (c *claim) onSignal(v *voter, s driver.Signal) {
	c.update(func() {
		switch {
		case s == driver.Changed && c.phase != phaseEnded:
			if v.busy && !v.hasVote() {
				v.stale = true
			}
			if v.state == queued && c.phase != phaseWaiting {
				v.err = nil // The request is repeated at once.
			}
			if c.req.Wait && c.phase != phaseHeld {
				c.signal = driver.Changed
			}
		case s == driver.Lost && v.hasVote():
			v.dropVote()
			if c.detached { // The next holder may have brought the hold to other members.
				return
			}
			if c.phase == phaseHeld && c.until != 0 && c.lostAt == 0 && !c.mayHaveMajorityLocked() {
				c.lostAt, c.signal = driver.Now(), driver.Lost
			}
		}
	})
}

// dropVote records that the member no longer has the hold.
func (v *voter) dropVote() { v.state, v.vote, v.raised, v.err = idle, vote{}, 0, errVoteGone }

// mayHaveMajorityLocked reports whether a majority has the claim or may have it. That also suffices for permits, which
// more members had to grant.
func (c *claim) mayHaveMajorityLocked() bool {
	return c.countLocked(func(v *voter) bool { return v.hasVote() || v.state == unknown }) >= c.driver.majority
}
