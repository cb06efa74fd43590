package broken

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var cancellationMutants = []Mutant{
	{
		Rule: "cancellation/an ended context ends the call", Fault: "sleeps through the end of its context",
		hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				if ctx.Err() != nil {
					time.Sleep(p.r.TTL)
				}
				return p.Place.Try(ctx, span)
			}}
		},
	},
	{
		Rule:  "cancellation/a hold outlives the contexts of its calls",
		Fault: "ends a hold with the context that it was got with", hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				g, err := p.Place.Try(ctx, span)
				if err == nil {
					context.AfterFunc(ctx, func() { p.d.Driver.Release(context.Background(), p.r.Hold, driver.End{}) })
				}
				return g, err
			}}
		},
	},
	{
		Rule:  "cancellation/a hold outlives the contexts of its calls",
		Fault: "ends a place with the context of its first Try", hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				g, err := p.Place.Try(ctx, span)
				if err != nil && !p.left {
					context.AfterFunc(ctx, func() { p.Place.Leave(context.Background()) })
				}
				return g, err
			}}
		},
	},
	{
		Rule:  "cancellation/a cancelled waiter leaves nothing",
		Fault: "leaves the waiter queued when its context has ended", hooks: func() hooks {
			return hooks{leave: func(p *place, ctx context.Context) error {
				if p.err != nil && !isHeld(p.err) {
					return nil
				}
				return p.Place.Leave(ctx)
			}}
		},
	},
	{
		Rule:  "cancellation/a cancelled waiter leaves nothing",
		Fault: "lets the waiter's hold expire", hooks: func() hooks {
			return hooks{leave: func(p *place, ctx context.Context) error {
				if p.granted {
					return p.d.Driver.Release(ctx, p.r.Hold, driver.End{Keep: 50 * time.Millisecond})
				}
				return p.Place.Leave(ctx)
			}}
		},
	},
	{
		Rule:  "cancellation/a cancelled waiter leaves nothing",
		Fault: "lets the waiter's hold expire at a minority of a quorum", hooks: func() hooks {
			var m minority
			return hooks{inspect: m.inspect, leave: func(p *place, ctx context.Context) error {
				m.keep(p.r.Hold, 50*time.Millisecond)
				return p.Place.Leave(ctx)
			}}
		},
	},
	{
		Rule:  "cancellation/a cancelled waiter leaves nothing",
		Fault: "lets a released hold expire at a minority of a quorum", hooks: func() hooks {
			var m minority
			return hooks{inspect: m.inspect, release: func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error {
				m.keep(h, h.TTL)
				return d.Driver.Release(ctx, h, end)
			}}
		},
	},
	{
		Rule:  "cancellation/a silent store does not stop a context",
		Fault: "waits for the response whatever its context says", hooks: func() hooks {
			return hooks{ignoresContext: true}
		},
	},
	{
		Rule: "cancellation/a request is given up after its TTL", Fault: "waits for the response forever",
		hooks: func() hooks { return hooks{ignoresTTL: true} },
	},
}

// minority imitates a hold that only a minority of a quorum has. It blocks nobody, but Inspect shows it.
type minority struct {
	hold    driver.Hold
	expires time.Time
}

func (m *minority) keep(h driver.Hold, ttl time.Duration) {
	m.hold = h
	m.hold.Token = 0
	m.expires = time.Now().Add(ttl)
}

func (m *minority) inspect(d *proxy, ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Driver.Inspect(ctx, name)
	r.Waiters = -1
	if name == m.hold.Name && time.Now().Before(m.expires) {
		r.Holds = append(r.Holds, driver.HeldBy{Hold: m.hold})
	}
	return r, err
}

func isHeld(err error) bool {
	_, ok := err.(*driver.HeldError)
	return ok
}
