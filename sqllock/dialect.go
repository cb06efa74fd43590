package sqllock

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/checkup"
)

// Dialect is the kind of database behind a *sql.DB.
type Dialect = sqltx.Dialect

const (
	// PostgreSQL is version 10 or later. With pgx's package stdlib waiters are notified; with other drivers they poll.
	PostgreSQL = sqltx.PostgreSQL

	// MySQL is MySQL 8.0.1 or later, or MariaDB 10.6 or later, through github.com/go-sql-driver/mysql.
	MySQL = sqltx.MySQL
)

// dialect is the code that differs between databases. Everything else is a named statement in the dialect's SQL file.
// A dialect value belongs to one driver, and is safe for concurrent use.
type dialect interface {
	// placeholders returns pairs of a word in braces and its SQL text, besides the table names.
	placeholders(t tableNames) []string

	// bind returns a statement and its arguments as the database driver takes them.
	bind(text string, args []any) (string, []any, error)

	// acquire runs the statement of that name. It returns the server's time if the name was granted, and otherwise 0
	// and, if the statement can return it, the current row.
	acquire(ctx context.Context, c *conn, a acquisition) (now int64, current *snapshot, err error)

	// swap writes each row that has not changed since it was read, if the server's clock is within w, and sets the
	// result of each write. It never waits for a locked row. After a conflict it may return the current rows.
	swap(ctx context.Context, c *conn, writes []*write, w window) (current *snapshot)

	// examine checks the configuration of the server.
	examine(ctx context.Context, c *conn, l *checkup.List)
}

// product is what is known about a kind of database without a connection.
type product struct {
	source   string        // the SQL file
	notifies bool          // the server can notify other processes
	grace    time.Duration // for how long a name is reserved for a notified waiter
	limits   driver.Limits

	acquireWaits bool // the statement acquire may wait for a locked row

	// handshake checks the server's version, and returns its dialect and its time.
	handshake func(ctx context.Context, c *conn, statement string) (d dialect, now int64, err error)
}

func productOf(d Dialect) (product, error) {
	switch d {
	case PostgreSQL:
		return product{source: postgresSource, notifies: true, grace: 100 * time.Millisecond,
			handshake: postgresHandshake}, nil
	case MySQL:
		// A waiter learns of its notification at its next poll.
		return product{source: mysqlSource, grace: 2*maxPollInterval + 100*time.Millisecond,
			limits: driver.Limits{Result: mysqlMaxValue, Value: mysqlMaxValue}, acquireWaits: true,
			handshake: mysqlHandshake}, nil
	case sqltx.SQLite:
		return product{}, fmt.Errorf("sqllock: locks are not kept in SQLite: "+
			"use package filelock for the processes of one machine: %w", driver.ErrInvalid)
	}
	return product{}, fmt.Errorf("sqllock: %v is not supported: use sqllock.PostgreSQL or sqllock.MySQL: %w", d,
		driver.ErrInvalid)
}

// parseStatements splits a SQL file at its lines "-- name: word", drops lines that are comments, and replaces the
// placeholders and the names of earlier sections.
func parseStatements(source string, placeholders []string) map[string]string {
	statements := make(map[string]string)
	for _, section := range strings.Split(source, "\n-- name: ")[1:] {
		name, rest, _ := strings.Cut(section, "\n")
		var body strings.Builder
		for line := range strings.Lines(rest) {
			if !strings.HasPrefix(line, "--") {
				body.WriteString(line)
			}
		}
		statements[name] = strings.TrimSpace(strings.NewReplacer(placeholders...).Replace(body.String()))
		placeholders = append(placeholders, "{"+name+"}", statements[name])
	}
	return statements
}
