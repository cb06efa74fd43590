package sqllock

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file adds a waiter to a long queue without a compare-and-swap. Of n processes that join with one, only one succeeds
// in each round, so they need about n²/2 statements, and each competes with the handovers.

// longQueue is the length from which waiters are appended. In a shorter queue a new waiter changes whom a release
// notifies, so the holder needs the row that a compare-and-swap sends it.
const longQueue = 3

// appendage is the arguments of the statement join.
type appendage struct {
	*write         // the row with the new waiter at the end of its queue
	deadline int64 // on the server's clock
}

func (a appendage) waiter() state.Waiter { return a.Queue[len(a.Queue)-1] }

func (a appendage) args() []any {
	w := a.waiter()
	return []any{a.key(), a.rev, statejson.EncodeWaiter(w), statejson.IDField(w.ID), int64(a.Kind), a.deadline}
}

// tryAppend is a shortcut for a step whose one request has joined a long queue. Instead of the whole write it appends
// that waiter to the stored queue, whatever else has changed there. It returns false if it has sent nothing.
//
// A waiter grants nothing, so that is always safe. The request then stays pending: the plain path finds the waiter in the
// current row, and makes any other change that is due. A statement that arrives after Leave meets the [barrier].
func (s *step) tryAppend(ctx context.Context, w *write) (tried bool) {
	r := s.requests[0]
	joinsLongQueue := len(s.requests) == 1 && s.joined && len(w.Queue) > longQueue
	if !s.driver.uses(appendedWaiter) || s.driver.product.embedded || !joinsLongQueue || r.appended {
		return false
	}

	a := appendage{w, s.driver.deadline()}
	hasID := strings.Contains(s.base.prefix, statejson.IDField(a.waiter().ID)) // Its grace period or its hold has ended.
	reserved := strings.HasPrefix(s.base.prefix, statejson.ReservationStart)
	if s.base == (base{}) || hasID || reserved || w.Last >= a.deadline { // The statement would refuse this row each time.
		return false
	}

	s.driver.cache.remove(r.name)
	appended, current, err := s.conn.dialect.join(ctx, s.conn, a)
	s.returned = current
	r.result = writeResult(appended, err)
	switch r.result.outcome {
	case applied:
		r.result = result{outcome: pending}
		r.appended = true
		s.driver.scheduler.markWritten(r)
	case unknown:
		r.barrier.add(a.deadline)
	}
	return true
}

// markWritten makes the outcome of a request unknown unless it gets an answer, so that the client calls Leave.
func (s *scheduler) markWritten(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.wasUnknown = true
}

// answerAppended applies a request whose waiter the plain path has just appended.
func (s *step) answerAppended(ctx context.Context) {
	if len(s.requests) == 1 && s.requests[0].result.outcome == pending {
		s.readApplyWrite(ctx)
	}
}

// join waits for the disk only if the waiter was promised its position. One that a crash has removed joins again.
func (p *postgres) join(ctx context.Context, c *conn, a appendage) (bool, *snapshot, error) {
	synchronousCommit := "off"
	if ordered(a.waiter().Kind) {
		synchronousCommit = ""
	}
	written, current, err := p.writeAndRead(ctx, c, "join", append(a.args(), synchronousCommit)...)
	return written.has(0), current, err
}

func (mysql) join(ctx context.Context, c *conn, a appendage) (bool, *snapshot, error) {
	n, err := rowsAffected(c.exec(ctx, "join", a.args()...))
	return n > 0, nil, err
}
