package dbconn

// This file closes idle connections that are, or may be, of no further use. A connection that works may be the last that the
// server grants: it can be full, or refuse a password that has been changed.

import (
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// MinSilence is the shortest wait for a renewal after which the connections of the pool are suspected to be dead. A
// firewall that has forgotten them drops their packets, so each would cost a timeout of its own.
const MinSilence = 500 * time.Millisecond

// checkoutTimeout limits the wait for an idle connection. pgx pings one before it hands it out, and closes it if the
// ping times out.
const checkoutTimeout = 100 * time.Millisecond

// DiscardIdle closes n idle connections of a pool, which lead to a read-only server. It does not wait for those that are dead.
func DiscardIdle(ctx context.Context, db *sql.DB, n int) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range n {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, checkoutTimeout)
			defer cancel()
			if conn, err := db.Conn(ctx); err == nil {
				Discard(conn)
			}
		})
	}
}

// ReplaceIdleSoon replaces n idle connections in the background, after another one has had no response within silence. Those
// that are silent too are closed. The others may lead to a former primary whose commits stall, so they are closed as well,
// unless new ones are refused or hang.
func (o *Opener) ReplaceIdleSoon(n int, silence time.Duration) {
	running := o.replacing.Swap(true)
	if running {
		return
	}
	o.life.Go(func() {
		defer o.replacing.Store(false)
		working := o.takeResponding(n, silence)
		if len(working) > 0 && !o.Refused() && !o.hangs(silence) {
			o.replace(working, 2*silence)
		}
		for _, conn := range working {
			conn.Close()
		}
	})
}

// replace closes connections that work, but the last keptIdle only once the pool has another. To keep all of them that long
// would add to the sessions of a server in trouble, since other calls open new ones meanwhile.
func (o *Opener) replace(working []*sql.Conn, timeout time.Duration) {
	last := working[:min(len(working), keptIdle)]
	for _, conn := range working[len(last):] {
		Discard(conn)
	}

	if o.opensAnother(last, timeout) {
		for _, conn := range last {
			Discard(conn)
		}
	}
}

// takeResponding takes n connections from the pool at once, and returns those that respond in time. It closes the others.
func (o *Opener) takeResponding(n int, timeout time.Duration) (working []*sql.Conn) {
	ctx, cancel := context.WithTimeout(o.life, timeout)
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	for range n {
		probes.Go(func() {
			conn, err := o.db.Conn(ctx)
			if err != nil {
				return
			}
			if _, err := conn.ExecContext(ctx, "SELECT 1"); err != nil {
				Discard(conn)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			working = append(working, conn)
		})
	}
	probes.Wait()
	return working
}

// opensAnother reports whether the pool provides a connection besides those that are taken. If it has no room for that, one of
// them is closed, but never the last.
func (o *Opener) opensAnother(taken []*sql.Conn, timeout time.Duration) bool {
	if limit, inUse, _ := o.usage(); limit > 0 && inUse >= limit {
		if len(taken) == 1 {
			return false
		}
		Discard(taken[0])
	}

	ctx, cancel := context.WithTimeout(o.life, timeout)
	defer cancel()
	conn, err := o.Conn(ctx)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// probeTimeout limits the statement that tests a session. A connection that exceeds it is closed.
const probeTimeout = time.Second

// DiscardExpired tests n idle connections of a pool, and closes those whose sessions have begun with an expired password.
// MariaDB refuses their statements until they end, also after the password has been set again. The others have begun before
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
