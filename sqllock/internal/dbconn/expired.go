package dbconn

// This file removes from a pool the sessions that have begun with an expired password. MariaDB refuses their statements until they
// end, also after the password has been set again.

import (
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// probeTimeout limits the statement that tests a session. A connection that exceeds it is closed.
const probeTimeout = time.Second

// DiscardExpired tests n idle connections of a pool, and closes those whose sessions are expired. The others have begun before
// the expiry. They must stay, since they still renew leases and serve the application, and no new one would.
func DiscardExpired(ctx context.Context, db *sql.DB, n int) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()

	for _, conn := range takeIdle(ctx, db, n) {
		wg.Go(func() {
			defer conn.Close()
			if _, err := conn.ExecContext(ctx, "SELECT 1"); fault.Of(err).Expired {
				Discard(conn)
			}
		})
	}
}

// takeIdle takes up to n idle connections from a pool. The caller must close them.
func takeIdle(ctx context.Context, db *sql.DB, n int) (conns []*sql.Conn) {
	for range n {
		checkout, cancel := context.WithTimeout(ctx, checkoutTimeout)
		conn, err := db.Conn(checkout)
		cancel()
		if err != nil { // Others have taken the rest.
			break
		}
		conns = append(conns, conn)
	}
	return conns
}
