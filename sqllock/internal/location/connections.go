package location

// This file keeps a pool that writes on its server, while that accepts no further connection. pgx then goes on to a standby.
// The driver would take the standby for a demoted primary, and close the connections that still renew its leases.
//
// The error of the first server cannot decide this. A standby can be full too, a server that is starting has the same SQLSTATE
// as one that waits for its clients to leave, and a proxy or a firewall sends none. So the pool's open connections decide.

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// connections is the open connections of a pool. One that is dead counts until the pool has tried to use it. The zero value
// is ready for concurrent use.
type connections struct {
	addresses sync.Map // of the server, by *trackedConn
}

// pgxConn names the embedded field of [trackedConn], which would otherwise hide the method Conn.
type pgxConn = stdlib.Conn

// trackedConn is a connection that is in a set until it is closed.
type trackedConn struct {
	*pgxConn
	set *connections

	preferredPrimary bool // the pool did so when it began to open this connection
}

func (c *trackedConn) Close() error {
	c.set.addresses.Delete(c)
	return c.pgxConn.Close()
}

// track adds conn to the set, and returns what the pool must use in its place.
func (s *connections) track(conn *stdlib.Conn) *trackedConn {
	tracked := &trackedConn{pgxConn: conn, set: s}
	s.addresses.Store(tracked, addressOf(conn))
	return tracked
}

// leadElsewhere reports whether any connection leads to another server than conn does.
func (s *connections) leadElsewhere(conn *stdlib.Conn) bool {
	own := addressOf(conn)
	for _, address := range s.addresses.Range {
		if address != own {
			return true
		}
	}
	return false
}

func addressOf(conn *stdlib.Conn) string {
	return fmt.Sprint(conn.Conn().PgConn().Conn().RemoteAddr())
}

// recordRefusal changes c, and returns a function that returns the last error that a server has sent, or nil. pgx drops the
// errors of earlier addresses once it has connected.
func recordRefusal(c *pgconn.Config) func() *pgconn.PgError {
	var last atomic.Pointer[pgconn.PgError]
	keepOpen := c.OnPgError
	c.OnPgError = func(conn *pgconn.PgConn, err *pgconn.PgError) bool {
		last.Store(err)
		return keepOpen(conn, err)
	}
	return last.Load
}

// onlyStandby returns the error of an attempt that has declined a standby. refusal may be nil. It is not wrapped, since it
// may be that of a third server, and must not make the error permanent.
func onlyStandby(refusal *pgconn.PgError) error {
	if refusal == nil {
		return fault.ErrOnlyStandby
	}
	return fmt.Errorf("%w; another server has responded: %v", fault.ErrOnlyStandby, refusal)
}
