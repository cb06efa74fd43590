package memlock

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// place is one request.
type place struct {
	*requester
	left bool // guarded by the backend, since a test may deliver a Try late, beside the Leave that follows it
}

// Enter returns a place. It sends no request, so it fails only for an invalid request or a closed driver.
func (d *Driver) Enter(_ context.Context, r driver.Request) (driver.Place, error) {
	d.backend.mu.Lock()
	d.calls["Enter"]++
	d.backend.mu.Unlock()
	if err := cmp.Or(d.life.Ready(context.Background()), r.Check()); err != nil {
		return nil, err
	}
	r.Value = bytes.Clone(r.Value)
	return &place{requester: d.requester(r)}, nil
}

func (p *place) Try(ctx context.Context, span int) (g driver.Grant, err error) {
	s := p.driver.backend
	if err := p.driver.begin(ctx, "Try"); err != nil {
		return g, err
	}

	p.notifier.Set(p.req.Notify) // it was stopped if the hold of an earlier Try is lost
	wanted := false
	err = s.step(p.driver.id, p.req.Name, func(now state.Step, r *state.Record) error {
		if p.left {
			return driverkit.ErrLeft
		}
		h, err := r.Try(now, p.req, span, grace)
		if err == nil || p.req.Wait && errors.Is(err, driver.ErrHeld) {
			s.requests[p.req.ID] = p.requester
		}
		if err != nil {
			return err
		}
		g = r.Grant(h, p.req, span, driver.Now())
		wanted = len(r.Queue) > 0 && span > 1
		return nil
	})

	if wanted {
		p.notify(driver.Wanted)
	}
	return g, err
}

// Leave removes the place from the queue and releases what it may have acquired.
func (p *place) Leave(ctx context.Context) error {
	if err := p.driver.begin(ctx, "Leave"); err != nil {
		return err
	}
	p.driver.backend.step(p.driver.id, p.req.Name, func(now state.Step, r *state.Record) error {
		p.left = true
		r.Leave(now, p.req.ID)
		return nil
	})
	p.driver.backend.forget(p.requester)
	return nil
}

// update runs f on the record of name, if the request reaches the backend.
func (d *Driver) update(ctx context.Context, method, name string, f func(state.Step, *state.Record) error) error {
	if err := d.begin(ctx, method); err != nil {
		return err
	}
	return d.backend.step(d.id, name, f)
}

// Renew extends holds.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	fail := d.begin(ctx, "Renew")
	for i, h := range hs {
		errs[i] = fail
		if fail == nil {
			errs[i] = d.backend.step(d.id, h.Name, func(now state.Step, r *state.Record) error {
				return r.Renew(now, h)
			})
		}
	}
	return errs
}

// Release ends a hold. If another driver acquired it, this is a force-release, and that driver reports Lost.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	var own *requester
	end.Value = bytes.Clone(end.Value)
	err := d.update(ctx, "Release", h.Name, func(now state.Step, r *state.Record) error {
		if a := d.backend.requests[h.ID]; a != nil && a.driver == d {
			own = a
		}
		return r.Release(now, h, end)
	})
	d.backend.forget(own)
	return err
}

// Attach takes over a hold that any driver of the backend acquired. From now on its notifications go only to r.Notify.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (g driver.Grant, err error) {
	if r.Notify == nil {
		return g, fmt.Errorf("memlock: %w: a request needs a Notify", driver.ErrInvalid)
	}
	var old *requester
	err = d.update(ctx, "Attach", r.Name, func(now state.Step, rec *state.Record) error {
		err := rec.Attach(now, r.Hold, &g)
		if err == nil {
			g.Sent = driver.Now()
			old = d.backend.requests[r.ID]
			d.backend.requests[r.ID] = d.requester(r)
		}
		return err
	})
	d.backend.forget(old)
	return g, err
}

// Resize changes the limit of a semaphore in use.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	return d.update(ctx, "Resize", name, func(now state.Step, r *state.Record) error { return r.Resize(now, limit) })
}

// Raise lets later tokens begin above token.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return d.update(ctx, "Raise", h.Name, func(now state.Step, r *state.Record) error { return r.Raise(now, h, token) })
}
