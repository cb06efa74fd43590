package sqlkit

// This file recognizes a server that is read-only: a replica, or a primary that was demoted.
//
// PostgreSQL refuses writes there by itself. MySQL and MariaDB let administrators write, which makes the server diverge
// from its primary. On all of them, what a read returns may be outdated.

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// The SQL conditions that hold on a read-only server.
const (
	PostgresReadOnly = "current_setting('transaction_read_only') = 'on'"

	// read_only is a number, except in MariaDB 12 and later, where it is a word and every word equals 0. A reader on
	// shared storage, as in Aurora, has only innodb_read_only.
	MySQLReadOnly = "(CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF') OR " +
		"CAST(@@global.innodb_read_only AS CHAR) NOT IN ('0', 'OFF'))"
)

// ErrReadOnly reports that a server is read-only.
var ErrReadOnly = errors.New("the database is read-only, as a replica or a demoted primary is: connect to the primary")

// ReadOnly returns the condition for a dialect. SQLite has no replicas.
func ReadOnly(d sqltx.Dialect) string {
	switch d {
	case sqltx.PostgreSQL:
		return PostgresReadOnly
	case sqltx.MySQL:
		return MySQLReadOnly
	}
	return "0"
}

// IsPostgresReadOnly reports whether PostgreSQL has refused a statement because it is read-only. A standby also refuses all
// serializable statements and all reads of unlogged tables, with the code of a feature that the server lacks.
func IsPostgresReadOnly(err error) bool {
	switch sqlerr.Of(err).SQLState {
	case "25006": // read_only_sql_transaction
		return true
	case "0A000": // feature_not_supported
		routine := sqlerr.Routine(err)
		return routine == "GetSerializableTransactionSnapshot" || routine == "get_relation_info"
	}
	return false
}

// CheckMySQLWritable returns ErrReadOnly if a server of the MySQL dialect is read-only.
func CheckMySQLWritable(ctx context.Context, c sqltx.Conn) error {
	var readOnly bool
	// FOR UPDATE locks nothing here. It makes a proxy that has replicas for reads choose the primary.
	if err := c.Row(ctx, "SELECT "+MySQLReadOnly+" FOR UPDATE", nil, &readOnly); err != nil {
		return fmt.Errorf("check whether the database is read-only: %w", err)
	}
	if readOnly {
		return ErrReadOnly
	}
	return nil
}
