package sqllock

import (
	"database/sql"
	sqldriver "database/sql/driver"

	"github.com/jackc/pgx/v5"
)

// unwrapPgx returns the pgx connection behind a connection of database/sql, or nil if there is none or a wrapper hides
// it. It follows the accessors that tracing wrappers offer.
func unwrapPgx(conn any) *pgx.Conn {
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

// passesExecMode reports whether a [pgx.QueryExecMode] among the arguments of a statement reaches pgx unchanged.
// database/sql converts it to a number unless the outermost connection accepts it.
func passesExecMode(conn *sql.Conn) (passes bool) {
	conn.Raw(func(outer any) error {
		checker, ok := outer.(sqldriver.NamedValueChecker)
		arg := sqldriver.NamedValue{Ordinal: 1, Value: pgx.QueryExecModeExec}
		passes = ok && unwrapPgx(outer) != nil && checker.CheckNamedValue(&arg) == nil &&
			arg.Value == pgx.QueryExecModeExec
		return nil
	})
	return passes
}
