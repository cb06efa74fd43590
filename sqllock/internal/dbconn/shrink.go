package dbconn

// This file returns the connections of a driver's own pool to the server, which it shares with an application and with the
// other clients. The idle timeout of database/sql cannot do that: a short one also closes the connection of the renewals.

import (
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

const (
	// keptIdle is how many idle connections a pool keeps after a burst, which is over when no more than that many have
	// been in use at once for burstGap.
	keptIdle = 2
	burstGap = 5 * time.Second

	// leastOpen is the limit of a pool for fullFor after the server has refused a connection as one too many. It leaves one
	// each to the listener, the renewals and all other requests.
	leastOpen = 3
	fullFor   = 10 * time.Second
)

// Shrinker closes the connections that a pool can spare. It is safe for concurrent use, and a nil Shrinker does nothing.
type Shrinker struct {
	db            *sql.DB
	size          int
	trim, restore *time.Timer
}

// NewShrinker returns a Shrinker for a pool whose limit is set. It lets all connections stay idle during a burst.
func NewShrinker(db *sql.DB) *Shrinker {
	s := &Shrinker{db: db, size: db.Stats().MaxOpenConnections}
	db.SetMaxIdleConns(s.size)
	s.trim = time.AfterFunc(burstGap, func() {
		db.SetMaxIdleConns(keptIdle)
		db.SetMaxIdleConns(s.size)
	})
	s.restore = time.AfterFunc(fullFor, func() {
		db.SetMaxOpenConns(s.size)
		db.SetMaxIdleConns(s.size) // A lower limit has lowered this one too.
	})
	s.Stop()
	return s
}

// Observe must be called with the result of each attempt to take a connection from the pool.
func (s *Shrinker) Observe(err error) {
	switch {
	case s == nil:
	case sqlerr.TooManyConnections(err):
		s.db.SetMaxOpenConns(min(s.size, leastOpen))
		s.restore.Reset(fullFor)
	case s.db.Stats().InUse > keptIdle:
		s.trim.Reset(burstGap)
	}
}

// Stop stops the timers.
func (s *Shrinker) Stop() {
	if s != nil {
		s.trim.Stop()
		s.restore.Stop()
	}
}
