package dial

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file decides whether a command takes the shared connection, or one of the pool.
//
// rueidis keeps its shared connection when that is silent or leads to a replica, and pawl must not close a connection of
// the application. The pool gets past it. But if the server is only slow, the pool makes it slower: each timeout there
// closes a connection, and a new one costs another round trip. So after a timeout, commands use the pool only while the
// shared connection owes a response, and only for as long as the pool does better.
//
//	the shared connection                  renewals   other commands
//	is trusted                             shared     shared
//	is suspected, and owes no response     shared     shared
//	is suspected, and owes a response      pool       pool within the budget, and otherwise shared
//	is distrusted                          pool       pool
//
// A cluster has shared connections to each node, and the application's client may have several to one server. rueidis
// does not say which a command takes, so they count as one.
//
// A shared connection that responds long after the pool has done so may lead to an old primary, which was paused while its
// address moved. It is then distrusted.
//
// In a cluster the pool rarely has an idle connection to the right node. So there a renewal stays on the shared connection
// while that responds, however slowly.

const (
	avoidSharedFor = 15 * time.Second // longer than rueidis takes to notice a dead connection by its own PING
	incidentGap    = 5 * time.Second  // a timeout after so long without one begins a new incident

	minOvertaking = 500 * time.Millisecond // by which the pool must respond first to show that it has another server
	onlySlowFor   = time.Second            // after the response to a command whose caller had left

	poolBudget, poolBudgetRefill = wire.MaxInFlight, time.Second // see budget

	// Of the commands in flight, only so many of the oldest are checked for a caller that has left.
	maxChecked = 64
)

// router keeps the state of the table above. It is safe for concurrent use.
type router struct {
	mu           sync.Mutex
	suspectedAt  driver.Instant
	distrustedAt driver.Instant
	slowAt       driver.Instant // when the oldest command in flight last had a response after its caller had left
	probing      bool           // a probe is on the shared connection, which stays suspected meanwhile
	inFlight     list.List      // each a *sharedCommand, oldest first
	unanswered   bool           // nothing has had a response there since a command has ended without one
	budget       budget
}

// budget limits the commands that the pool has not responded to. It has up to poolBudget credits, and regains one in each
// poolBudgetRefill. So on a server that stalls for 10 s, 16 + 10 commands take a new connection. The zero value is full.
type budget struct {
	fullAt driver.Instant // after 3 credits were taken at once, it is 3 s from now
}

func (b *budget) hasCredit() bool {
	return b.fullAt.Sub(driver.Now()) <= (poolBudget-1)*poolBudgetRefill
}
func (b *budget) take()   { b.fullAt = max(b.fullAt, driver.Now()).Add(poolBudgetRefill) }
func (b *budget) refund() { b.fullAt = b.fullAt.Add(-poolBudgetRefill) }
func (b *budget) reset()  { b.fullAt = 0 }

// sharedCommand is a command in flight on the shared connection.
type sharedCommand struct {
	ctx  context.Context
	sent driver.Instant
	due  driver.Instant // if the pool has overtaken it: until when the same server would respond to it too
}

func (c *sharedCommand) callerLeft() bool { return c.ctx.Err() != nil }

// suspect follows a timeout, and reports whether a probe is to be sent. probeEnded must then follow.
//
// The first timeout of an incident moves commands to the pool, on whichever connection it was, since a firewall drops
// them all. A later one does not by itself. It may be one of the pool, and commands would then keep each other there.
func (r *router) suspect() (probe bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !within(r.suspectedAt, incidentGap) {
		r.unanswered = true
		r.budget.reset()
	}
	r.suspectedAt = driver.Now()
	probe = r.unanswered && !r.probing
	if probe {
		r.probing = true
	}
	return probe
}

func (r *router) probeEnded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.probing = false
}

// poolResponded records the response to a command that was sent to the pool of a single server at that time.
func (r *router) poolResponded(sent driver.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.reset() // The pool works, so all commands may use it.
	if r.inFlight.Len() == 0 {
		return
	}
	oldest, now := r.inFlight.Front().Value.(*sharedCommand), driver.Now()
	if oldest.sent <= sent && oldest.due == 0 {
		oldest.due = now.Add(max(minOvertaking, 2*now.Sub(sent))) // It may have needed a handshake first.
	}
}

func (r *router) isProbing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.probing
}

func (r *router) distrust() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.distrustedAt = driver.Now()
}

// beginShared records a command on the shared connection. endShared must follow when rueidis returns from it.
func (r *router) beginShared(ctx context.Context) *list.Element {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inFlight.PushBack(&sharedCommand{ctx: ctx, sent: driver.Now()})
}

func (r *router) endShared(e *list.Element, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasOldest := e == r.inFlight.Front() // Otherwise another node of a cluster may be silent.
	command := r.inFlight.Remove(e).(*sharedCommand)
	r.unanswered = !responded(err)
	if r.unanswered {
		return
	}
	if wasOldest && command.callerLeft() {
		r.slowAt = driver.Now()
	}
	if command.due != 0 && driver.Now() > command.due {
		r.distrustedAt = driver.Now()
	}
}

// onlySlow reports whether the shared connection has just responded to a command whose caller had left, and is not distrusted.
func (r *router) onlySlow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return within(r.slowAt, onlySlowFor) && !within(r.distrustedAt, avoidSharedFor)
}

func responded(err error) bool {
	_, refused := err.(wire.Refusal)
	return err == nil || refused
}

// wouldPool reports whether a command would take a connection of the pool now.
func (r *router) wouldPool(use wire.Use) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	pooled, _ := r.routeLocked(use)
	return pooled
}

// route is wouldPool for a command that is about to be sent. charged says that it has taken a credit of the budget.
func (r *router) route(use wire.Use) (pooled, charged bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pooled, charged = r.routeLocked(use)
	if charged {
		r.budget.take()
	}
	return pooled, charged
}

// routeLocked is the table at the top of this file.
func (r *router) routeLocked(use wire.Use) (pooled, charged bool) {
	switch {
	case within(r.distrustedAt, avoidSharedFor):
		return true, false
	case !r.suspectedLocked() || !r.owesResponseLocked():
		return false, false
	case use != wire.ForCommand:
		return true, false
	}
	hasCredit := r.budget.hasCredit()
	return hasCredit, hasCredit
}

// refund returns a credit to the budget.
func (r *router) refund() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.refund()
}

func (r *router) suspectedLocked() bool { return r.probing || within(r.suspectedAt, avoidSharedFor) }

func (r *router) owesResponseLocked() bool {
	if r.unanswered {
		return true
	}
	e := r.inFlight.Front()
	for checked := 0; e != nil && checked < maxChecked; checked++ {
		if e.Value.(*sharedCommand).callerLeft() {
			return true
		}
		e = e.Next()
	}
	return false
}

// within reports whether an instant is set, and less than d ago.
func within(at driver.Instant, d time.Duration) bool { return at != 0 && driver.Now().Sub(at) < d }
