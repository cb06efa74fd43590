package dbconn

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Pool is a pool whose calls return when their context ends.
//
// Those of pgx and of MySQL's driver do so by themselves. lib/pq only sends a cancel request and goes on reading, and
// bun's driver ignores a cancellation. On a silent connection they would block a name, and Close, until TCP gives up.
type Pool struct {
	*sql.DB         // Source itself, or a pool of [borrowed] connections
	Source  *sql.DB // has the connections
}

// NewPool returns a Pool that uses the connections of source, which may be nil.
func NewPool(source *sql.DB, dialect sqltx.Dialect) Pool {
	if source == nil || dialect != sqltx.PostgreSQL || reportsPgx(source) {
		return Pool{source, source}
	}
	db := sql.OpenDB(borrower{source})
	db.SetMaxIdleConns(0) // An idle connection belongs in source.
	return Pool{db, source}
}

func reportsPgx(db *sql.DB) bool {
	defer func() { _ = recover() }() // Driver panics for a zero DB, which database/sql offers no way to recognize.
	_, ok := db.Driver().(*stdlib.Driver)
	return ok
}

// Stats returns those of Source.
func (p Pool) Stats() sql.DBStats { return p.Source.Stats() }

// Usage is the [Usage] of Source.
func (p Pool) Usage() (limit, inUse, idle int) {
	s := p.Stats()
	return s.MaxOpenConnections, s.InUse, s.Idle
}

// HasHadWaiters reports whether any call has waited for room in Source. Until then a pool that is full only has calls
// that wait for the server, since a connection counts as in use while it is being opened.
func (p Pool) HasHadWaiters() bool { return p.Stats().WaitCount > 0 }

// Close leaves Source open.
func (p Pool) Close() {
	if p.DB != p.Source {
		p.DB.Close()
	}
}

// borrower is a connector that takes its connections from another pool.
type borrower struct{ source *sql.DB }

func (b borrower) Driver() sqldriver.Driver { return b.source.Driver() }

func (b borrower) Connect(ctx context.Context) (sqldriver.Conn, error) {
	c := new(borrowed)
	err := c.run(ctx, func() (err error) {
		c.conn, err = b.source.Conn(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = c.conn.Raw(func(raw any) error {
		c.raw, _ = raw.(sqldriver.Conn)
		return nil
	})
	return c, err
}
