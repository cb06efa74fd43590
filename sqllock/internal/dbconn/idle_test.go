package dbconn

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

var errFull = &pgconn.PgError{Code: "53300"}

// limitedServer is a model of a database that can be full, and whose first connections can be silent.
type limitedServer struct {
	full   atomic.Bool
	hangs  atomic.Bool // new connections do
	silent int64       // that many connections
	opened atomic.Int64
	closed atomic.Int64
}

type limitedConn struct {
	sqldriver.Conn
	server *limitedServer
	number int64 // from 1
}

func (*limitedServer) Driver() sqldriver.Driver { return nil }

func (s *limitedServer) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if s.hangs.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	time.Sleep(time.Millisecond)
	if s.full.Load() {
		return nil, errFull
	}
	return limitedConn{server: s, number: s.opened.Add(1)}, nil
}

func (c limitedConn) Close() error {
	c.server.closed.Add(1)
	return nil
}

func (c limitedConn) ExecContext(ctx context.Context, _ string, _ []sqldriver.NamedValue) (sqldriver.Result, error) {
	if c.number <= c.server.silent {
		<-ctx.Done()
	}
	return sqldriver.RowsAffected(0), ctx.Err()
}

func TestIdleConnectionsAreReplacedOnlyByOneThatHasOpened(t *testing.T) {
	for _, c := range []struct {
		what           string
		limit, idle    int
		silent         int64
		full           bool
		closed, opened int64
	}{
		{what: "all are silent", limit: 5, idle: 3, silent: 3, closed: 3},
		{what: "all respond", limit: 5, idle: 3, closed: 3, opened: 1},
		{what: "all respond in a full pool", limit: 2, idle: 2, closed: 2, opened: 1},
		{what: "a pool of one", limit: 1, idle: 1},
		{what: "a full server", limit: 5, idle: 4, full: true, closed: 2},
		{what: "a full server, and one is silent", limit: 5, idle: 3, silent: 1, full: true, closed: 1},
		{what: "a full server, and a pool without a limit", idle: 2, full: true},
		{what: "a full server and a full pool", limit: 2, idle: 2, full: true, closed: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &limitedServer{silent: c.silent}
			o := poolOf(t, c.limit, server)
			o.db.SetMaxIdleConns(max(c.limit, c.idle))
			var conns []*sql.Conn
			for range c.idle {
				conns = append(conns, connect(t, o, time.Second))
			}
			for _, conn := range conns {
				conn.Close()
			}
			server.full.Store(c.full)
			time.Sleep(MinSilence) // An attempt that has ended long ago does not hang.

			o.ReplaceIdleSoon(c.idle, MinSilence)
			o.ReplaceIdleSoon(c.idle, MinSilence) // It joins the first.
			time.Sleep(MinSilence + 10*time.Millisecond)
			closed, opened := server.closed.Load(), server.opened.Load()-int64(c.idle)
			if inUse := o.db.Stats().InUse; closed != c.closed || opened != c.opened || inUse != 0 {
				t.Errorf("%s: %d are closed, %d opened and %d in use, want %d, %d and none", c.what, closed, opened, inUse, c.closed, c.opened)
			}
		})
	}
}

func TestIdleConnectionsStayAvailableWhileNewOnesFail(t *testing.T) {
	for what, fault := range map[string]func(*limitedServer){
		"are refused": func(s *limitedServer) { s.full.Store(true) },
		"hang":        func(s *limitedServer) { s.hangs.Store(true) },
	} {
		synctest.Test(t, func(t *testing.T) {
			server := new(limitedServer)
			o := poolOf(t, 5, server)
			o.db.SetMaxIdleConns(5)
			conns := []*sql.Conn{connect(t, o, time.Second), connect(t, o, time.Second), connect(t, o, time.Second)}
			fault(server)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			o.Conn(ctx)
			for _, conn := range conns {
				conn.Close()
			}

			o.ReplaceIdleSoon(2, MinSilence) // The third was in use at that moment, and is no new connection.
			synctest.Wait()
			if idle := o.db.Stats().Idle; idle != 3 {
				t.Errorf("while new connections %s, %d of 3 are idle", what, idle)
			}
		})
	}
}

// The replacement itself makes other calls connect, since it takes the idle connections. If that ended it, the pool would grow.
func TestIdleConnectionsAreReplacedWhileAnotherCallConnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 5, server)
		old := connect(t, o, time.Second)
		go func() { connect(t, o, time.Second).Close() }()
		synctest.Wait()
		old.Close()

		o.ReplaceIdleSoon(1, MinSilence)
		time.Sleep(MinSilence)
		if closed := server.closed.Load(); closed != 1 {
			t.Errorf("%d connections are closed, want the old one", closed)
		}
	})
}

func TestReplacementEndsIfOthersHaveTakenTheIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 1, server)
		defer connect(t, o, time.Second).Close()

		o.ReplaceIdleSoon(1, MinSilence)
		time.Sleep(2 * MinSilence)
		if o.replacing.Load() || server.closed.Load() != 0 {
			t.Errorf("it is still running: %v, and has closed %d connections", o.replacing.Load(), server.closed.Load())
		}
	})
}
