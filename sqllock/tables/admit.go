package tables

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// This file bounds the sessions that acquisitions, releases and their cleanups leave on a MySQL server whose commits
// stall. Reads do not wait for a commit. Renewals are never held back, and skip a row whose last renewal has stalled.

// admit calls write once package sessions has a slot for it. The statements of write must be [tagged]. key is that
// of the row for which they may wait, or "".
func (d *Driver) admit(ctx context.Context, class sessions.Class, key string, write func(context.Context) error) error {
	if d.sessions == nil {
		return write(ctx)
	}
	slot, err := d.sessions.Await(ctx, class, key, func() error { return d.checkSessions(ctx) })
	if err != nil {
		return notApplied(err)
	}
	began := time.Now()
	err = write(context.WithValue(ctx, tagKey{}, slot.Tag))
	ended := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) // A renewal may have interrupted it.
	timedOut := err != nil && ended && !errors.Is(err, driver.ErrNotDone)
	mayBeRunning := timedOut || errors.Is(err, fault.ErrUnknown) || fault.Of(err).ConnLost
	if !mayBeRunning {
		d.sessions.Return(slot)
		return err
	}
	d.sessions.Orphan(slot)
	wasSlow := time.Since(began) >= dbconn.MinSilence // A shorter deadline can pass on a healthy server.
	if wasSlow && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", err, sessions.ErrStalled)
	}
	return err
}

type tagKey struct{}

// tagged returns a statement with the comment of the slot that ctx has, if any.
func tagged(ctx context.Context, statement string) string {
	tag, _ := ctx.Value(tagKey{}).(string)
	return tag + statement
}

// checkSessions asks the server which orphaned sessions have ended.
func (d *Driver) checkSessions(ctx context.Context) error {
	c, err := d.conn(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if reconnect := d.sessions.Check(ctx, sessions.ProcessList(c)); reconnect {
		dbconn.Discard(c)
		d.replaceIdleSoon()
	}
	return nil
}
