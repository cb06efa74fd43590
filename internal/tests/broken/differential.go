package broken

import (
	"context"
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

const randomOperations = "differential/random operations"

// These faults each need a combination of operations.
var differentialMutants = []Mutant{
	{
		Rule: randomOperations, Fault: "renews all holds of a batch if the first one is held",
		hooks: func() hooks {
			return hooks{renew: func(d *proxy, ctx context.Context, hs []driver.Hold) []error {
				errs := d.Driver.Renew(ctx, hs)
				if errs[0] == nil {
					clear(errs)
				}
				return errs
			}}
		},
	},
	{
		Rule: randomOperations, Fault: "drops the minimum hold or result of a release without a token",
		hooks: func() hooks {
			return hooks{release: func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error {
				if h.Token == 0 {
					end.Keep = 0
				}
				return d.Driver.Release(ctx, h, end)
			}}
		},
	},
	{
		Rule: randomOperations, Fault: "forgets the used tokens at a release without a token",
		hooks: func() hooks {
			return hooks{release: func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error {
				if h.Token == 0 {
					end.Last = 0
				}
				return d.Driver.Release(ctx, h, end)
			}}
		},
	},
	{
		Rule: randomOperations, Fault: "ends another reader at the second release of a reader",
		hooks: func() hooks {
			return hooks{release: func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error {
				err := d.Driver.Release(ctx, h, end)
				if other, ok := d.find(h.Name, ""); ok && err != nil && h.Kind == driver.Read && other.Kind == driver.Read {
					d.Driver.Release(ctx, other, end)
				}
				return err
			}}
		},
	},
	{
		Rule: randomOperations, Fault: "takes the limit of a semaphore from a request that it refuses",
		hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				g, err := p.Place.Try(ctx, span)
				if errors.Is(err, driver.ErrHeld) && p.r.Kind == driver.Permits {
					p.d.Driver.Resize(ctx, p.r.Name, p.r.Limit)
				}
				return g, err
			}}
		},
	},
	{
		Rule: randomOperations, Fault: "refuses a free name after one of its waiters has left",
		hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				if slices.ContainsFunc(p.d.s.places(), func(o *place) bool { return o.left && o.r.Name == p.r.Name }) {
					return driver.Grant{}, &driver.HeldError{}
				}
				return p.Place.Try(ctx, span)
			}}
		},
	},
}
