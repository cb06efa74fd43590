package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// A mutant is a bug that lock libraries have had, inserted between pawl and a real backend. The checks must find each.
type mutant struct {
	fault  string        // under which the bug shows
	ttl    time.Duration // with which it shows quickly; 0: half a second
	length time.Duration // of a trial in which it shows; 0: three seconds
	check  string        // that it breaks

	enter   func(r *driver.Request)
	token   func(r driver.Request, real int64) int64
	try     func(ctx context.Context, p driver.Place, r driver.Request, span int) (driver.Grant, error)
	renew   func(ctx context.Context, d *observedDriver, hs []driver.Hold) []error
	release func(ctx context.Context, d *observedDriver, h driver.Hold, end driver.End) error
}

var mutants = map[string]mutant{
	"repeats a release without checking the owner": {fault: "none", check: "exclusion",
		release: func(ctx context.Context, d *observedDriver, h driver.Hold, end driver.End) error {
			err := d.Release(ctx, h, end)
			time.Sleep(2 * time.Millisecond)
			r, _ := d.Driver.(driver.Inspector).Inspect(ctx, h.Name)
			for _, other := range r.Holds {
				d.Release(ctx, other.Hold, driver.End{})
			}
			return err
		}},
	"overstates the TTL": {fault: "client killed", check: "exclusion",
		enter: func(r *driver.Request) { r.TTL /= 4 },
		try: func(ctx context.Context, p driver.Place, r driver.Request, span int) (driver.Grant, error) {
			g, err := p.Try(ctx, span)
			g.TTL *= 4
			return g, err
		}},
	"reports a renewal that it never sent": {fault: "none", check: "exclusion",
		renew: func(_ context.Context, _ *observedDriver, hs []driver.Hold) []error { return make([]error, len(hs)) }},
	"treats a timeout as a grant": {fault: "slow network", check: "exclusion",
		try: func(ctx context.Context, p driver.Place, r driver.Request, span int) (driver.Grant, error) {
			ctx, stop := context.WithTimeout(ctx, 5*time.Millisecond)
			defer stop()
			g, err := p.Try(ctx, span)
			if err != nil && !errors.Is(err, driver.ErrHeld) {
				return driver.Grant{Sent: driver.Now(), TTL: r.TTL, Token: time.Now().UnixMicro(), Span: 1}, nil
			}
			return g, err
		}},
	"renews after the release": {fault: "none", check: checkLateRenewal,
		release: func(ctx context.Context, d *observedDriver, h driver.Hold, end driver.End) error {
			err := d.Release(ctx, h, end)
			for range 3 {
				d.Renew(ctx, []driver.Hold{h})
			}
			return err
		}},
	"repeats tokens": {fault: "none", check: "token-order",
		token: func(_ driver.Request, real int64) int64 { return real &^ (1<<20 - 1) }}, // the same for a second
	"derives tokens from the client's clock": {fault: "none", check: "token-order",
		token: func(r driver.Request, _ int64) int64 { // Clocks are skewed.
			return time.Now().Add(time.Duration(r.ID[0]%8) * time.Second).UnixMicro()
		}},
	"misses notifications": {fault: "none", ttl: longTTL, length: 5 * time.Second, check: "idle",
		try: func(ctx context.Context, p driver.Place, r driver.Request, span int) (driver.Grant, error) {
			g, err := p.Try(ctx, span)
			if held, ok := errors.AsType[*driver.HeldError](err); ok {
				held.Again = r.TTL
			}
			return g, err
		},
		enter: func(r *driver.Request) { r.Notify = func(driver.Signal) {} }},
	"forgets to release": {fault: "none", ttl: longTTL, length: 5 * time.Second, check: "idle",
		release: func(context.Context, *observedDriver, driver.Hold, driver.End) error { return nil }},
	"lets writers in as readers": {fault: "none", check: "exclusion", enter: func(r *driver.Request) {
		if r.Kind == driver.Write {
			r.Kind = driver.Read
		}
	}},
}

// wrap inserts the bug in front of a driver. The zero mutant has none.
func (m mutant) wrap(d *observedDriver) driver.Driver {
	if m.check == "" {
		return d
	}
	return &mutantDriver{observedDriver: d, m: m}
}

type mutantDriver struct {
	*observedDriver
	m     mutant
	holds sync.Map // with their real tokens, by ID
}

func (d *mutantDriver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if d.m.enter != nil {
		d.m.enter(&r)
	}
	p, err := d.observedDriver.Enter(ctx, r)
	return &mutantPlace{p, r, d}, err
}

func (d *mutantDriver) Renew(ctx context.Context, hs []driver.Hold) []error {
	if d.m.renew != nil {
		return d.m.renew(ctx, d.observedDriver, hs)
	}
	originals := make([]driver.Hold, len(hs))
	for i, h := range hs {
		originals[i] = d.original(h)
	}
	return d.observedDriver.Renew(ctx, originals)
}

func (d *mutantDriver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if d.m.release != nil {
		return d.m.release(ctx, d.observedDriver, h, end)
	}
	return d.observedDriver.Release(ctx, d.original(h), driver.End{})
}

func (d *mutantDriver) original(h driver.Hold) driver.Hold {
	if k, ok := d.holds.Load(h.ID); ok {
		return k.(driver.Hold)
	}
	return h
}

type mutantPlace struct {
	driver.Place
	r driver.Request
	d *mutantDriver
}

func (p *mutantPlace) Try(ctx context.Context, span int) (g driver.Grant, err error) {
	if p.d.m.try != nil {
		g, err = p.d.m.try(ctx, p.Place, p.r, span)
	} else {
		g, err = p.Place.Try(ctx, 1)
	}
	if err != nil {
		return g, err
	}
	h := p.r.Hold
	h.Token = g.Token
	p.d.holds.Store(h.ID, h)
	if p.d.m.token != nil {
		g.Token = p.d.m.token(p.r, g.Token)
	}
	return g, nil
}
