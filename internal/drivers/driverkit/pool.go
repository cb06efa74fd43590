package driverkit

// PoolError says that all connections of a pool are in use, and what to do about it.
type PoolError struct{ Err error }

func (e *PoolError) Error() string { return e.Err.Error() }
func (e *PoolError) Unwrap() error { return e.Err }

// Pooled is a driver whose requests share a pool of connections with the application. The client uses it when a call
// has timed out, since that call may have waited behind the request of another one.
type Pooled interface {
	// PoolExhausted returns a *PoolError if requests are waiting for a connection and not for the server, and otherwise
	// nil. It does no I/O.
	PoolExhausted() error
}
