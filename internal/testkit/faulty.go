package testkit

import (
	"context"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// Faulty is a driver whose requests meet a Fault on their way to the store: what a Proxy is to a connection. It has
// none of the store's optional interfaces.
type Faulty struct {
	Store driver.Driver
	Fault Fault
}

// Fault decides what becomes of a call, and returns what its caller is told. It may wait, leave out c.Send, or drop the
// answer. It is called concurrently.
type Fault func(ctx context.Context, c Call) error

// Call is one request to the store.
type Call struct {
	Method  string                      // "Try", "Leave", "Renew" or "Release"
	Send    func(context.Context) error // has the store carry it out; for Renew it returns nil in any case
	Request driver.Request              // of the place, for Try and Leave
	Grant   *driver.Grant               // for Try: what Send got
}

// WithFault returns a Faulty.
func WithFault(store driver.Driver, f Fault) Faulty { return Faulty{store, f} }

// Enter sends nothing, and so meets no fault.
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

// Release returns what the Fault does.
func (f Faulty) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	send := func(ctx context.Context) error { return f.Store.Release(ctx, h, end) }
	return f.Fault(ctx, Call{Method: "Release", Send: send})
}

// Close closes the store.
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
