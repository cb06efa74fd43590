// Package doctor has the checks of pawl doctor that only query a SQL database: its role, durability, replication and clock,
// the tables of packages fence and record, and the tables that are served to the internet. Each is a method of [Database].
// sqllock's Driver.Examine lists them, and has the checks that need the driver's state.
//
// No check changes the database.
package doctor

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// Conn is the connection on which the checks run.
type Conn interface {
	// Query runs a statement, and calls each for every row.
	Query(ctx context.Context, text string, each func(*sql.Rows) error) error

	// CompareColumns returns the definition of each column of a table beside the lock tables, or none if there is no such table.
	// difference says in words how they differ from want, and is "" if they do not.
	CompareColumns(ctx context.Context, table string, want map[string]string) (have map[string]string, difference string, err error)

	// QuoteTable returns the name of a table beside the lock tables, as a statement needs it.
	QuoteTable(table string) string
}

// Database is what the checks examine. Each adds its findings to a list.
type Database struct {
	Conn       Conn
	Dialect    sqltx.Dialect
	Statements map[string]string // those of the dialect's SQL file in sqllock, by name
	LockTables []string          // without their schema; the first one has the locks
}

// MorePrivileges is the remedy for a check that this user may not make.
const MorePrivileges = "run pawl doctor as a user with more privileges"

const lostLocks = "a crash of the server loses locks that it had granted, while their holders still work"

// CannotTell adds a check that could not run. It advises no privileges if the server has not responded.
func CannotTell(l *checkup.List, check, remedy string, why any) {
	if err, failed := why.(error); failed && remedy == MorePrivileges {
		remedy = checkup.Remedy(err, remedy)
	}
	l.Warn(check, remedy, "cannot tell: %v", why)
}

func warnOfLag(l *checkup.List, replicas int, setting string) {
	l.Warn("replicas", "have the server wait for one of at least two replicas ("+setting+
		"), or protect the resource with fencing tokens (package fence)",
		"%d replicas get each lock a little later: a failover loses those that they did not get, "+
			"while their holders still work", replicas)
}

// ExamineClock compares the clock of a server with the local one.
func (db Database) ExamineClock(ctx context.Context, l *checkup.List) {
	var now int64
	before := time.Now()
	if err := db.query(ctx, "clock", into(&now)); err != nil {
		CannotTell(l, "clock", MorePrivileges, err)
		return
	}
	l.Clock(time.UnixMicro(now), before, time.Now())
}

// into returns a row callback that scans into dest.
func into(dest ...any) func(*sql.Rows) error {
	return func(rows *sql.Rows) error { return rows.Scan(dest...) }
}

// query runs a named statement, and calls each for every row.
func (db Database) query(ctx context.Context, statement string, each func(*sql.Rows) error) error {
	return db.Conn.Query(ctx, db.Statements[statement], each)
}

// settings returns the result of a named statement that lists names and values.
func (db Database) settings(ctx context.Context, statement string) (map[string]string, error) {
	return db.pairs(ctx, db.Statements[statement])
}

// pairs runs a query that has two columns, and returns the second by the first.
func (db Database) pairs(ctx context.Context, query string) (map[string]string, error) {
	pairs := make(map[string]string)
	err := db.Conn.Query(ctx, query, func(rows *sql.Rows) error {
		var name, value string
		err := rows.Scan(&name, &value)
		pairs[name] = value
		return err
	})
	return pairs, err
}
