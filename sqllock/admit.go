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
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// This file keeps a driver from using up MySQL's max_connections while statements stall. Each use of a connection needs a
// slot of package sessions. A request that gets none is held back without a connection, and has a certain outcome.

// heldBack is the result of an attempt that has got no slot.
var heldBack = result{outcome: notApplied, err: sessions.ErrStalled, transient: true}

func isHeldBack(err error) bool { return errors.Is(err, sessions.ErrStalled) }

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

// admit takes a slot for c, and returns the requests of a batch that may run. It sets the results of the others.
func (c *conn) admit(ctx context.Context, batch []*request) (admitted []*request) {
	limiter := c.driver.sessions
	if limiter == nil {
		return batch
	}
	refused := func(r *request) bool { return !limiter.Allows(r.class(), r.slotKey()) }
	setResults(batch, heldBack)
	// Renewals come first, so none waits for a check that only other requests need.
	if refused(batch[0]) && limiter.ClaimCheck(batch[0].class()) {
		usable := c.checkSessions(ctx)
		if !usable {
			return nil
		}
	}
	admitted = batch
	if slices.ContainsFunc(batch, refused) {
		admitted = slices.DeleteFunc(slices.Clone(batch), refused)
	}
	if len(admitted) == 0 {
		return nil
	}
	class, key := admitted[0].class(), admitted[0].slotKey()
	for _, r := range admitted[1:] {
		class = max(class, r.class())
		if r.slotKey() != key { // The row that the batch may wait for is not known, and must not hold back the others.
			key = ""
		}
	}
	slot, ok := limiter.Take(class, key)
	if !ok {
		return nil
	}
	c.slot = slot
	setResults(admitted, result{outcome: pending})
	return admitted
}

// connectAs is [Driver.connect] with a slot, for which it waits first.
func (d *Driver) connectAs(ctx context.Context, class sessions.Class, key string) (*conn, error) {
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
	c, err := d.connect(ctx)
	if err != nil {
		d.sessions.Return(slot)
		return nil, err
	}
	c.slot = slot
	return c, nil
}

// checkSessions asks the server which abandoned sessions have ended, and reports whether c is still usable.
func (c *conn) checkSessions(ctx context.Context) (usable bool) {
	reconnect := c.driver.sessions.Check(ctx, sessions.ProcessList(c.sql))
	if reconnect {
		dbconn.Discard(c.sql)
		c.driver.discardIdleSoon()
	}
	return !reconnect
}

// endSlot returns the slot of c, or abandons it if a statement may still be running.
func (c *conn) endSlot() {
	if c.unanswered {
		c.driver.sessions.Abandon(c.slot)
	} else {
		c.driver.sessions.Return(c.slot)
	}
}

// mayBeRunning reports whether a statement that has failed with err may go on in the server.
func mayBeRunning(err error) bool {
	f := fault.Of(err)
	return err != nil && !f.NotApplied && !f.ClosedByServer
}

// For this long after a session was abandoned, a timeout names stalled commits, and a full pool is blamed on the server.
const nameStallFor, excusePoolFor = time.Minute, statementTimeout

// nameStall adds stalled commits to a timeout, if they are a possible cause.
func (d *Driver) nameStall(err error) error {
	suspected := errors.Is(err, context.DeadlineExceeded) && d.sessions.Stalled(nameStallFor)
	if !suspected || strings.Contains(err.Error(), sessions.ErrStalled.Error()) {
		return err
	}
	return fmt.Errorf("%w: %w", err, sessions.ErrStalled)
}
