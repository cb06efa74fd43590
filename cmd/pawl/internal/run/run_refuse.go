package run

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has the calls of pawl run --schedule that are refused before they acquire anything. Such a call leaves its
// tick to other machines, and makes sure that the job becomes overdue if none of them runs it.

// refuse returns err, which says why the command cannot be run here. With --schedule it first announces the tick.
func (inv *invocation) refuse(err error) error {
	if inv.plan == nil {
		return err
	}
	if failed := inv.announceTick(); failed != nil {
		inv.g.Log.Warn("%q: the job's history cannot be stored, so this failure may raise no alert: %v", inv.name, failed)
	}
	return err
}

// announceTick makes sure that the job has a history. It does not wait for a backend that fails.
func (inv *invocation) announceTick() error {
	t, err := inv.g.Target()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), inv.g.Timeout)
	defer cancel()
	d, err := inv.g.Open(ctx, t, backend.Open)
	if err != nil {
		return err
	}
	defer cmdkit.CloseSoon(pawl.New(d))
	results, ok := d.(driver.ResultStore)
	if !ok {
		return errors.ErrUnsupported
	}
	if err := inv.checkNewJob(t, d); err != nil {
		return err
	}

	name := jobname.History.Of(inv.name)
	stored, err := results.Result(ctx, name)
	if err != nil && !errors.Is(err, pawl.ErrNotHeld) {
		return err
	}
	value, keep, err := history.Announce(stored.Value, plan.In(inv.plan, time.Local), inv.startWithin, inv.tick, time.Now())
	if err != nil {
		return err
	}
	return results.PutResult(ctx, name, value, keep)
}
