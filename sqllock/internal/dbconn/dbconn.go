// Package dbconn inspects and discards connections of database/sql, whatever driver or wrapper is behind them.
package dbconn

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// Pgx returns the pgx connection behind a connection of database/sql, or nil if there is none or a wrapper hides
// it. It follows the accessors that tracing wrappers offer.
func Pgx(conn any) *pgx.Conn {
	for range 8 { // A wrapper might return itself.
		switch c := conn.(type) {
		case interface{ Conn() *pgx.Conn }:
			return c.Conn()
		case interface{ Raw() sqldriver.Conn }: // XSAM/otelsql
			conn = c.Raw()
		case interface{ WrappedConn() sqldriver.Conn }: // dd-trace-go
			conn = c.WrappedConn()
		case interface{ Unwrap() sqldriver.Conn }:
			conn = c.Unwrap()
		default:
			return nil
		}
	}
	return nil
}

// PassesExecMode reports whether a [pgx.QueryExecMode] among the arguments of a statement reaches pgx unchanged.
// database/sql converts it to a number unless the outermost connection accepts it.
func PassesExecMode(db *sql.DB, conn *sql.Conn) (passes bool) {
	_, reportsPgx := db.Driver().(*stdlib.Driver)
	conn.Raw(func(outer any) error {
		checker, ok := outer.(sqldriver.NamedValueChecker)
		arg := sqldriver.NamedValue{Ordinal: 1, Value: pgx.QueryExecModeExec}
		passes = ok && (reportsPgx || Pgx(outer) != nil) && checker.CheckNamedValue(&arg) == nil &&
			arg.Value == pgx.QueryExecModeExec
		return nil
	})
	return passes
}

// Discard closes a connection instead of returning it to its pool.
func Discard(conn *sql.Conn) {
	conn.Raw(func(outer any) error {
		if c := Pgx(outer); c != nil { // If it belongs to a pgxpool.Pool, database/sql would only return it there.
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			c.Close(ctx)
		}
		return sqldriver.ErrBadConn
	})
}

// DiscardIdle closes the idle connections of a pool, and at least one.
func DiscardIdle(ctx context.Context, db *sql.DB) {
	for range max(db.Stats().Idle, 1) {
		if conn, err := db.Conn(ctx); err == nil {
			Discard(conn)
		}
	}
}
