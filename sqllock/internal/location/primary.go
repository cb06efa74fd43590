package location

// This file finds the primary among several PostgreSQL addresses. pgx takes the first server that accepts a connection, which
// after a switchover is a standby. Its parameter target_session_attrs=read-write takes no standby at all, so a program could
// not read from one.

import (
	"context"
	sqldriver "database/sql/driver"
	"net"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/internal/task"
)

// promotionPoll is how often a standby is asked for its role, while the other addresses have not responded.
const promotionPoll = 250 * time.Millisecond

// Preference says which server the new connections of a pool take: the first that responds, or after
// [Preference.PreferPrimary] the first that accepts writes. It is safe for concurrent use. The zero value, which is that of
// any other pool than PostgreSQL's, never changes.
type Preference struct {
	applies bool
	primary atomic.Bool
}

// Applies reports whether the pool is for PostgreSQL, and its user has left the choice of the server to pawl.
func (p *Preference) Applies() bool { return p.applies }

// PreferPrimary makes new connections prefer a primary from now on, and reports whether that is a change. They still take a
// standby if there is no primary.
func (p *Preference) PreferPrimary() (changed bool) { return p.applies && !p.primary.Swap(true) }

// choosesServer reports whether target_session_attrs is set. The value "any" leaves no trace in c.
func choosesServer(c *pgx.ConnConfig, params url.Values) bool {
	return c.ValidateConnect != nil || params.Has("target_session_attrs") || os.Getenv("PGTARGETSESSIONATTRS") != ""
}

// connectToPrimary connects as usual. If that reaches a standby, it keeps the connection while it tries the remaining
// addresses. So it asks each server once, and fails only where the usual way does.
func (c *postgresConnector) connectToPrimary(ctx context.Context) (sqldriver.Conn, error) {
	config := c.config
	hasSeveral := watchAddresses(&config.Config)
	dialed := recordDials(&config.Config)
	conn, err := c.connect(ctx, config)
	if err != nil || !hasSeveral() {
		return conn, err
	}
	first := conn.(*stdlib.Conn)
	if acceptsWrites(ctx, first) {
		return first, nil
	}
	primary, err := c.searchBeside(ctx, first, dialed())
	if err != nil && !first.Conn().IsClosed() {
		return first, nil
	}
	first.Close()
	return primary, err
}

// searchBeside connects to a primary at an address that was not tried yet. A server there may be paused or only slow, so
// that can take long. The search therefore also fails as soon as the standby has been promoted.
func (c *postgresConnector) searchBeside(ctx context.Context, standby *stdlib.Conn, tried []string) (sqldriver.Conn, error) {
	searching, stopSearch := context.WithCancel(ctx)
	asking, stopAsking := context.WithCancel(ctx) // An interrupted query closes the connection.
	defer stopAsking()
	var polls sync.WaitGroup
	polls.Go(func() {
		for task.Sleep(searching, promotionPoll) {
			if acceptsWrites(asking, standby) {
				stopSearch()
			}
		}
	})

	config := withoutAddresses(c.config, tried)
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	primary, err := c.connect(searching, config)
	stopSearch()
	if err == nil {
		stopAsking()
	}
	polls.Wait()
	return primary, err
}

func acceptsWrites(ctx context.Context, conn *stdlib.Conn) bool {
	return pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, conn.Conn().PgConn()) == nil
}

// recordDials returns a function that lists the addresses that c has dialed so far.
func recordDials(c *pgconn.Config) func() []string {
	var mu sync.Mutex
	var addresses []string
	dial := c.DialFunc
	c.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		mu.Lock()
		addresses = append(addresses, address)
		mu.Unlock()
		return dial(ctx, network, address)
	}
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(addresses)
	}
}
