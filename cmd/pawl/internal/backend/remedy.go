package backend

import (
	"errors"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// ConnectionRemedy returns the doctor's advice for an error of [OpenExisting].
func ConnectionRemedy(err error) string {
	// Package sqlerr does not look behind a mark of package outcome, which the errors of a shared table have.
	ofPostgres, _ := errors.AsType[*pgconn.PgError](err)
	ofMySQL, _ := errors.AsType[*mysql.MySQLError](err)
	if sqlerr.TooManyConnections(ofPostgres) || sqlerr.TooManyConnections(ofMySQL) {
		return "the server or this user has no connection left: shrink the pools of its clients " +
			"(for pawl, with pool_max_conns in the URL), or raise max_connections or the user's limit"
	}
	return "check the URL, the credentials and the server"
}
