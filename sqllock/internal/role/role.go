// Package role recognizes a server that is read-only: a replica, or a primary that was demoted.
package role

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// The SQL conditions that hold on a read-only server. Every read returns one. PostgreSQL refuses writes by itself, but
// MySQL and MariaDB let administrators write, so there every write checks the condition too.
const (
	PostgresReadOnly = sqlkit.PostgresReadOnly
	MySQLReadOnly    = sqlkit.MySQLReadOnly
)

// Action is what to do after a read.
type Action uint8

// The actions.
const (
	Keep       Action = iota // use the result and keep the connection
	Replace                  // use the result and close the connection, because the next one may reach a primary
	ReplaceAll               // close the connection and the idle ones, call [Tracker.Replaced], and read again
)

// probeInterval is how often a pool that reaches only read-only servers has a connection replaced.
const probeInterval = time.Second

// Tracker decides which connections of a pool to close. After a failover the old primary may stay up, and only a new
// connection reaches the new one. But a program may also inspect a replica on purpose, and must not reconnect for each
// read. The zero value is ready for concurrent use.
type Tracker struct {
	mu       sync.Mutex
	replaced time.Time // when all connections were replaced; zero if a primary has responded since
	probed   time.Time // when a connection was last replaced
}

// Observe returns the action after a read that was sent at the given time.
func (t *Tracker) Observe(readOnly bool, sent time.Time) Action {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !readOnly:
		t.replaced = time.Time{}
	case t.replaced.IsZero() || sent.Before(t.replaced):
		return ReplaceAll
	case time.Since(t.probed) >= probeInterval:
		t.probed = time.Now()
		return Replace
	}
	return Keep
}

// ExpectPrimary makes the next read from a read-only server replace all connections. It follows a write that a primary has
// accepted, or the pool's change to preferring one.
func (t *Tracker) ExpectPrimary() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.replaced = time.Time{}
}

// Replaced records that the idle connections were closed. Later reads are accepted even from a read-only server.
func (t *Tracker) Replaced() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.replaced.IsZero() {
		t.replaced = time.Now()
		t.probed = t.replaced
	}
}
