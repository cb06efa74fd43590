// Package stalled ends PostgreSQL sessions that have received only part of a request from pawl.
//
// In the extended query protocol, the server runs a statement at the message Execute, and commits it at the message
// Sync. A client writes both at once, but they can travel in different TCP segments. If its host vanishes between them,
// the session keeps its row locks until TCP keepalive notices, which takes hours by default. Neither statement_timeout
// nor idle_in_transaction_session_timeout applies to that state.
//
// Ending a session cannot give a lock two holders: its transaction is rolled back, and its client sees a lost
// connection. If a stalled session resumes between the check and the signal, that can hit the pool's next user.
//
// https://www.postgresql.org/docs/current/protocol-flow.html#PROTOCOL-FLOW-EXT-QUERY
package stalled

import (
	"context"
	"database/sql"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// Mark begins each statement whose session may be ended. Other versions of pawl look for it, so it must not change.
const Mark = "/* pawl lock */"

// terminate ends the sessions that have locked a row, and wait for the rest of a marked request that began over a second
// ago. A tracer may have put a comment of its own before the mark.
//
// PostgreSQL reads wait_event later than the other columns, which come from a snapshot. A session that has finished a slow
// statement in between looks stalled, and may already serve the application. So a new snapshot must show the same
// statement.
const terminate = `SELECT (
	SELECT pg_terminate_backend(pid) FROM pg_stat_activity
	WHERE pid = suspect.pid AND query_start = suspect.query_start AND state = 'active'
) FROM (
	SELECT pid, query_start, pg_stat_clear_snapshot() FROM pg_stat_activity
	WHERE datname = current_database() AND strpos(query, '` + Mark + `') > 0
		AND state = 'active' AND wait_event = 'ClientRead' AND backend_xid IS NOT NULL
		AND query_start < now() - interval '1 second'
) AS suspect`

const (
	longWait = 500 * time.Millisecond // less than a TryLock waits, after which its process may exit
	pause    = time.Second            // after each run of terminate
	timeout  = 2 * time.Second        // short, because a renewal may need the connection
)

// Terminator ends stalled sessions on behalf of one driver. The methods of a nil Terminator do nothing.
type Terminator struct {
	life *driverkit.Lifetime
	db   *sql.DB
	busy atomic.Bool
}

// New returns a Terminator for PostgreSQL, and nil for the other databases.
func New(life *driverkit.Lifetime, db *sql.DB, dialect sqltx.Dialect) *Terminator {
	if dialect != sqltx.PostgreSQL {
		return nil
	}
	return &Terminator{life: life, db: db}
}

// Start ends stalled sessions in the background, unless it has just done so. Call it when a row may be locked.
func (t *Terminator) Start() {
	if t == nil {
		return
	}
	busy := t.busy.Swap(true)
	if busy {
		return
	}
	t.life.Go(func() {
		defer t.busy.Store(false)
		for range 2 { // At first the session may be too young.
			t.run()
			if !task.Sleep(t.life, pause) {
				return
			}
		}
	})
}

func (t *Terminator) run() {
	ctx, cancel := context.WithTimeout(t.life, timeout)
	defer cancel()
	t.db.ExecContext(ctx, terminate) // If it fails, the blocked request times out, and the next one calls Start again.
}

// Watch runs f, which may wait for a locked row, and calls Start if that takes long.
func (t *Terminator) Watch(f func()) {
	if t != nil {
		timer := time.AfterFunc(longWait, t.Start)
		defer timer.Stop()
	}
	f()
}
