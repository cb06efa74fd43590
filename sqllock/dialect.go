package sqllock

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Dialect is the kind of database behind a *sql.DB.
type Dialect = sqltx.Dialect

const (
	// PostgreSQL is version 10 or later, through pgx's package stdlib. Other drivers work, without notifications.
	PostgreSQL = sqltx.PostgreSQL

	// MySQL is MySQL 8.0.1 or later, or MariaDB 10.6 or later, through github.com/go-sql-driver/mysql.
	MySQL = sqltx.MySQL
)

// statements are what a driver asks of a database. Those of PostgreSQL and of MySQL do the same.
type statements interface {
	load(ctx context.Context, keys [][]byte) (*sql.Rows, error)
	page(ctx context.Context, from, end, cursor []byte, n int) (*sql.Rows, error)

	// save writes each row that still has the version that it was made for, if the server's clock is within guess, and
	// says which. found is what is there instead, if the statement can tell.
	save(ctx context.Context, ws []write, guess window) (written map[string]bool, found *sight, err error)

	// grab gives a name that is free, and that nobody waits for, to the hold in w, whatever the row's version is. It
	// returns the first of span tokens; 0: the name is not free, or has no row.
	grab(ctx context.Context, w write, span int, ttl time.Duration) (token int64, err error)

	living(ctx context.Context, processes []string) (*sql.Rows, error)
	beat(ctx context.Context, process string, life time.Duration) error
	bury(ctx context.Context, floor int64, dead []*record) error // deletes rows that are dead for long
	fields(ctx context.Context, table string) (*sql.Rows, error)
}

func (d *Driver) speak() error {
	switch d.kind {
	case PostgreSQL:
		d.sql, d.grace = postgres{d}, 100*time.Millisecond
	case MySQL:
		// whoever is called may be told by its next look only
		d.sql, d.grace = &mysqlStatements{d: d}, 2*pollMost+100*time.Millisecond
	case sqltx.SQLite:
		return fmt.Errorf("sqllock: locks are not kept in SQLite: "+
			"use package filelock for the processes of one machine: %w", driver.ErrInvalid)
	default:
		return fmt.Errorf("sqllock: %v is not supported: use sqllock.PostgreSQL or sqllock.MySQL: %w", d.kind,
			driver.ErrInvalid)
	}
	d.sections = sections(d.kind, d.opts)
	return nil
}

// tables returns the names of the tables, by the word that stands for them in SQL text.
func tables(o Options) map[string]string {
	return map[string]string{
		"lock":    o.Table,
		"process": o.Table + "_process",
		"state":   o.Table + "_state",
	}
}

// sections splits a dialect's SQL text at its lines "-- name: word", and fills in table names and earlier sections.
func sections(d Dialect, o Options) map[string]string {
	var pairs []string
	for word, table := range tables(o) {
		pairs = append(pairs, "{"+word+"}", d.Quote(table))
	}
	text := postgresText
	if d == MySQL {
		text = mysqlText
	}
	out := make(map[string]string)
	for _, part := range strings.Split(text, "\n-- name: ")[1:] {
		name, body, _ := strings.Cut(part, "\n")
		out[name] = strings.NewReplacer(pairs...).Replace(strings.TrimSpace(body))
		pairs = append(pairs, "{"+name+"}", out[name]+"\n") // it may end with a comment
	}
	return out
}
