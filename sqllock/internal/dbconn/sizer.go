package dbconn

// This file decides how many connections a driver's own pool has to its server, which it shares with an application and
// with the other clients. The idle timeout of database/sql cannot return them soon: a short one also closes the connection
// of the renewals.

import (
	"cmp"
	"database/sql"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

const (
	// By default a pool gets a twentieth of the server's connections, so that ten clients leave half of them to others.
	// With the default settings of the server, that is 5 on PostgreSQL and 7 on MySQL.
	serverShare = 20
	minDefault  = 5

	// MaxSize is the most connections that a driver has a use for.
	MaxSize = 20

	// keptIdle is how many idle connections a pool keeps after a burst, which is over when no more than that many have
	// been in use at once for burstGap.
	keptIdle = 2
	burstGap = 5 * time.Second

	// For fullFor after the server has refused a connection as one too many, a driver uses only leastUsed: one each for the
	// listener, the renewals and all other requests. It closes the others as they become idle.
	//
	// The limit of the pool is never lowered for that. database/sql counts the attempts to connect towards it, so it would close
	// the working connections in favor of attempts that are about to fail.
	leastUsed = 3
	fullFor   = 10 * time.Second
)

// Sizer sets the limits of a pool. It is safe for concurrent use, and a nil Sizer does nothing.
type Sizer struct {
	db            *sql.DB
	chosen        bool // the user has set the size
	size          atomic.Int64
	full          atomic.Bool // see fullFor
	trim, restore *time.Timer
}

// NewSizer returns a Sizer for a pool. If that has no limit yet, the server's own limit decides: see [Sizer.Fit].
func NewSizer(db *sql.DB) *Sizer {
	limit := db.Stats().MaxOpenConnections
	s := &Sizer{db: db, chosen: limit > 0}
	s.size.Store(int64(cmp.Or(limit, minDefault)))
	s.apply()

	s.restore = time.AfterFunc(fullFor, func() {
		s.full.Store(false)
		s.apply()
	})
	s.trim = time.AfterFunc(burstGap, func() {
		db.SetMaxIdleConns(keptIdle)
		s.apply()
	})
	s.Stop()
	return s
}

// apply sets the limits. Unless the server is full, all connections may stay idle, so that a burst does not open one for each
// request.
func (s *Sizer) apply() {
	size := int(s.size.Load())
	s.db.SetMaxOpenConns(size)
	if s.full.Load() {
		size = keptIdle
	}
	s.db.SetMaxIdleConns(size)
}

// Usable returns how many connections of a pool with that limit the driver should use.
func (s *Sizer) Usable(limit int) int {
	if s != nil && s.full.Load() {
		return min(limit, leastUsed)
	}
	return limit
}

// Fit sets the default size for a server with that max_connections.
func (s *Sizer) Fit(maxConnections int64) {
	if s == nil || s.chosen {
		return
	}
	size := min(max(maxConnections/serverShare, minDefault), MaxSize)
	previous := s.size.Swap(size)
	if previous != size {
		s.apply()
	}
}

// Observe must be called with the result of each attempt to take a connection from the pool.
func (s *Sizer) Observe(err error) {
	switch {
	case s == nil:
	case sqlerr.TooManyConnections(err):
		s.full.Store(true)
		s.apply()
		s.restore.Reset(fullFor)
	case s.db.Stats().InUse > keptIdle:
		s.trim.Reset(burstGap)
	}
}

// Stop stops the timers.
func (s *Sizer) Stop() {
	if s != nil {
		s.trim.Stop()
		s.restore.Stop()
	}
}
