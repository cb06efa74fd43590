package memlock

import (
	"bytes"
	"context"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
)

// on is a step of d that begin lets through.
func (d *Driver) on(ctx context.Context, method, name string, f func(state.Step, *state.Record) error) error {
	if err := d.begin(ctx, method); err != nil {
		return err
	}
	return d.s.step(d.id, name, f)
}

// Renew extends holds.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	fail := d.begin(ctx, "Renew")
	for i, h := range hs {
		if errs[i] = fail; fail == nil {
			errs[i] = d.s.step(d.id, h.Name, func(now state.Step, r *state.Record) error {
				return r.Renew(now, h)
			})
		}
	}
	return errs
}

// Release ends a hold. If another driver of the store got it, that one reports Lost: this is a steal.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	var own *requester
	end.Value = bytes.Clone(end.Value)
	err := d.on(ctx, "Release", h.Name, func(now state.Step, r *state.Record) error {
		if a := d.s.requests[h.ID]; a != nil && a.d == d {
			own = a
		}
		return r.Release(now, h, end)
	})
	d.s.forget(own)
	return err
}

// Attach takes over a hold that was got through any driver of the store. From now on its signals go to r.Notify only.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (g driver.Grant, err error) {
	if r.Notify == nil {
		return g, fmt.Errorf("memlock: %w: a request needs a Notify", driver.ErrInvalid)
	}
	var old *requester
	err = d.on(ctx, "Attach", r.Name, func(now state.Step, rec *state.Record) error {
		err := rec.Attach(now, r.Hold, &g)
		if err == nil {
			g.Sent, old, d.s.requests[r.ID] = driver.Now(), d.s.requests[r.ID], d.requester(r)
		}
		return err
	})
	d.s.forget(old)
	return g, err
}

// Resize changes the capacity of a semaphore in use.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	return d.on(ctx, "Resize", name, func(now state.Step, r *state.Record) error { return r.Resize(now, limit) })
}

// Raise lets later tokens begin above token.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return d.on(ctx, "Raise", h.Name, func(now state.Step, r *state.Record) error { return r.Raise(now, h, token) })
}
