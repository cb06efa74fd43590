package sqllock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// This file keeps a driver from using up MySQL's max_connections while statements stall. Each use of a connection needs a
// slot of package sessions. A request that gets none is held back without a connection, and has a certain outcome.

// heldBack is the result of an attempt that has got no slot.
var heldBack = result{outcome: notApplied, err: sessions.ErrStalled, transient: true}

func isHeldBack(err error) bool { return errors.Is(err, sessions.ErrStalled) }

// class returns the class of the slot that r needs.
func (r *request) class() sessions.Class {
	switch {
	case r.waitsForRow: // It must not take a slot that other names need for their renewals and releases.
		return sessions.Write
	case r.isRenewal:
		return sessions.Renewal
	case r.isRelease:
		return sessions.Release
	case r.readOnly:
		return sessions.Read
	}
	return sessions.Write
}

// slotKey returns the key for [sessions.Limiter.Take]. Only a request of the class Write may wait for its row.
func (r *request) slotKey() string {
	if r.class() != sessions.Write {
		return ""
	}
	return r.name
}

func (r *request) mayTakeSlot(limiter *sessions.Limiter) bool {
	return limiter.Allows(r.class(), r.slotKey())
}

// admit takes a slot for c, and returns the requests of a batch that may run. The others are held back.
func (c *conn) admit(ctx context.Context, batch []*request) []*request {
	limiter := c.driver.sessions
	if limiter == nil {
		return batch
	}
	setResults(batch, heldBack) // This is the default. Only the requests that get the slot lose it, at the end.

	// Renewals are at the front of a batch, so none waits for a check that only other requests need.
	first := batch[0]
	if !first.mayTakeSlot(limiter) && limiter.ClaimCheck(first.class()) {
		usable := c.checkSessions(ctx)
		if !usable {
			return nil
		}
	}

	admitted := allowedRequests(limiter, batch)
	if len(admitted) == 0 {
		return nil
	}
	slot, ok := limiter.Take(slotFor(admitted))
	if !ok { // Another batch has taken it meanwhile.
		return nil
	}
	c.slot = slot
	setResults(admitted, result{outcome: pending})
	return admitted
}

// allowedRequests returns the requests of a batch that could each take a slot.
func allowedRequests(limiter *sessions.Limiter, batch []*request) []*request {
	refused := func(r *request) bool { return !r.mayTakeSlot(limiter) }
	if !slices.ContainsFunc(batch, refused) { // The usual case needs no copy.
		return batch
	}
	return slices.DeleteFunc(slices.Clone(batch), refused)
}

// slotFor returns the class and the key of the one slot that some requests share. It has the highest of their classes.
// If their keys differ it has none, because nobody knows for which row they may wait, and the other rows must not be
// held back.
func slotFor(requests []*request) (class sessions.Class, key string) {
	class, key = requests[0].class(), requests[0].slotKey()
	for _, r := range requests[1:] {
		class = max(class, r.class())
		if r.slotKey() != key {
			key = ""
		}
	}
	return class, key
}

// connectAs is [Driver.connectOrReclaim] for a call outside the scheduler. It first waits for a slot.
func (d *Driver) connectAs(ctx context.Context, class sessions.Class, key string) (*conn, error) {
	if err := d.opener.AwaitRenewals(ctx, d.scheduler.hasRunnableRenewal); err != nil {
		return nil, err
	}
	slot, err := d.sessions.Await(ctx, class, key, func() error {
		c, err := d.connect(ctx)
		if err == nil {
			c.checkSessions(ctx)
			c.close()
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	c, err := d.connectOrReclaim(ctx, func(stalled stall) bool { return stalled.ofPool >= listeners.MaxDelay(ctx) })
	if err != nil {
		d.sessions.Return(slot)
		return nil, err
	}
	c.slot = slot
	return c, nil
}

// checkSessions asks the server which orphaned sessions have ended, and reports whether c is still usable.
func (c *conn) checkSessions(ctx context.Context) (usable bool) {
	reconnect := c.driver.sessions.Check(ctx, sessions.ProcessList(c.sql))
	if reconnect {
		dbconn.Discard(c.sql)
		c.driver.replaceIdleSoon()
	}
	return !reconnect && ctx.Err() == nil
}

// endSlot returns the slot of c, or orphans it if a statement may still be running.
func (c *conn) endSlot() {
	if c.unanswered {
		c.driver.sessions.Orphan(c.slot)
	} else {
		c.driver.sessions.Return(c.slot)
	}
}

// mayBeRunning reports whether a statement that has failed with err may go on in the server.
func mayBeRunning(err error) bool {
	f := fault.Of(err)
	return err != nil && !f.NotApplied && !f.ClosedByServer
}

const (
	// nameStallFor is for how long after a session was orphaned a timeout names stalled commits.
	nameStallFor = time.Minute

	// excusePoolFor is for how long after that event a full pool is blamed on the server.
	excusePoolFor = statementTimeout
)

// nameStall adds stalled commits to a timeout, if they are a possible cause.
func (d *Driver) nameStall(err error) error {
	suspected := errors.Is(err, context.DeadlineExceeded) && d.sessions.Stalled(nameStallFor)
	if !suspected || strings.Contains(err.Error(), sessions.ErrStalled.Error()) {
		return err
	}
	return fmt.Errorf("%w: %w", err, sessions.ErrStalled)
}
