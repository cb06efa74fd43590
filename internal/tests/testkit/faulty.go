package testkit

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
)

// Faulty is a driver that passes every request through a Fault. It implements none of the optional interfaces.
type Faulty struct {
	Store driver.Driver
	Fault Fault
}

// Fault handles a call and returns the error for its caller. It may block, skip c.Send, or discard the response. It is
// called concurrently.
type Fault func(ctx context.Context, c Call) error

// Call is one request to the backend.
type Call struct {
	Method  string                      // "Try", "Leave", "Renew" or "Release"
	Send    func(context.Context) error // sends it to the backend; for Renew it always returns nil
	Request driver.Request              // for Try and Leave
	Hold    driver.Hold                 // for Release
	Grant   *driver.Grant               // for Try: the result of Send
}

// WithFault returns a Faulty.
func WithFault(d driver.Driver, f Fault) Faulty { return Faulty{d, f} }

// TraceReleases returns a Faulty that counts the releases which have the values of the returned child of parent.
func TraceReleases(parent context.Context, d driver.Driver) (Faulty, context.Context, *atomic.Int64) {
	traced := new(atomic.Int64)
	count := func(ctx context.Context, c Call) error {
		if c.Method == "Release" && ctx.Value(traced) != nil {
			traced.Add(1)
		}
		return c.Send(ctx)
	}
	return WithFault(d, count), context.WithValue(parent, traced, true), traced
}

// Enter sends no request, so it bypasses the Fault.
func (f Faulty) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	p, err := f.Store.Enter(ctx, r)
	if err != nil {
		return nil, err
	}
	return &faultyPlace{p, r, f.Fault}, nil
}

// Renew returns the Fault's error for every hold.
func (f Faulty) Renew(ctx context.Context, hs []driver.Hold) (errs []error) {
	send := func(ctx context.Context) error { errs = f.Store.Renew(ctx, hs); return nil }
	if err := f.Fault(ctx, Call{Method: "Renew", Send: send}); err != nil {
		return slices.Repeat([]error{err}, len(hs))
	}
	return errs
}

// Release returns the Fault's error.
func (f Faulty) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	send := func(ctx context.Context) error { return f.Store.Release(ctx, h, end) }
	return f.Fault(ctx, Call{Method: "Release", Send: send, Hold: h})
}

// Close closes the wrapped driver.
func (f Faulty) Close() error { return f.Store.Close() }

type faultyPlace struct {
	place   driver.Place
	request driver.Request
	fault   Fault
}

func (p *faultyPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	var g driver.Grant
	send := func(ctx context.Context) (err error) { g, err = p.place.Try(ctx, span); return err }
	if err := p.fault(ctx, Call{Method: "Try", Send: send, Request: p.request, Grant: &g}); err != nil {
		return driver.Grant{}, err
	}
	return g, nil
}

func (p *faultyPlace) Leave(ctx context.Context) error {
	return p.fault(ctx, Call{Method: "Leave", Send: p.place.Leave, Request: p.request})
}
