package driverkit

import "github.com/pawl-lock/pawl/driver"

// PoolError says that all connections of a pool are in use, and what to do about it.
type PoolError struct{ Err error }

func (e *PoolError) Error() string { return e.Err.Error() }
func (e *PoolError) Unwrap() error { return e.Err }

// Pooled is embedded by a driver whose requests share a pool of connections with the application. Under an unexported
// alias it adds nothing to the driver's API.
type Pooled struct{ exhausted func() error }

// NewPooled returns a Pooled. exhausted returns a *PoolError if requests are waiting for a connection and not for the
// server, and otherwise nil. It does no I/O.
func NewPooled(exhausted func() error) Pooled { return Pooled{exhausted} }

func (p Pooled) checkPool() error { return p.exhausted() }

// PoolExhausted returns a *PoolError if d embeds a [Pooled] whose pool is exhausted, and otherwise nil. The client uses
// it when a call has timed out, since that call may have waited behind the request of another one.
func PoolExhausted(d driver.Driver) error {
	if p, ok := d.(interface{ checkPool() error }); ok {
		return p.checkPool()
	}
	return nil
}
