// Package fault says what an error of a database means for the request that met it, repeats what may be repeated, and
// runs transactions such that what became of them is known as often as can be.
package fault

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/task"
)

// Fault is what an error means.
type Fault struct {
	Busy    bool   // another writer was in the way: the same may succeed now
	Ended   bool   // the connection is dead, perhaps since it lay in the pool: another one will do
	Over    bool   // the server has ended the connection, so the statement cannot take effect later
	Undone  bool   // the server says so: the statement had no effect
	Exists  bool   // there is such a row
	NoTable bool   // a table does not exist
	Denied  bool   // no second try can mend it
	Hint    string // what the user can do; "": unknown
}

// Again reports whether the same request may succeed now.
func (f Fault) Again() bool { return f.Busy || f.Ended }

// faults tells errors apart by PostgreSQL's SQLSTATE, which has five characters, and by MySQL's error number, which has
// four. https://www.postgresql.org/docs/current/errcodes-appendix.html
// https://dev.mysql.com/doc/mysql-errors/8.0/en/server-error-reference.html
var faults = []struct {
	codes string
	is    Fault
	hint  string
}{
	// Serialization, deadlock, lock not available; lock wait timeout, deadlock, NOWAIT, row changed, table changed.
	{"40001 40P01 55P03 1205 1213 3572 1020 1412", Fault{Busy: true},
		"others change the same rows all the time, or keep them locked"},
	{noStatement + " " + twoStatements, Fault{Busy: true},
		"a pooler is between that knows no prepared statements: set default_query_exec_mode=exec in the pool"},
	{"57P01 57P02 57P03 57P05 1053 1927 4031", Fault{Ended: true},
		"the server has ended the connection, or is starting"},
	{"42P07 42710", Fault{Busy: true}, ""}, // somebody creates the tables at the same moment
	{"23505 1062", Fault{Exists: true}, ""},
	{"42P01 3F000 1146", Fault{NoTable: true}, "call CreateSchema once to create it, or name the right one"},
	{"42703 42804 42P10 22P02 1054 1366 1265 1292 1406", Fault{}, "its tables do not fit: CreateSchema says how"},
	{"42501 1142 1143 1044 1227 1370", Fault{Denied: true},
		"this user lacks a right: it needs SELECT, INSERT, UPDATE and DELETE on the tables, and to create them CREATE"},
	{"25006 1290 1792 1836 3100", Fault{}, "the server or the session is read-only: connect to the primary"},
	{"53300 1040 1203 1226", Fault{}, "the server has no connection left: raise max_connections, or shrink pools"},
	{"53100 53200 1021 1114 1041", Fault{}, "the server is out of disk space or memory"},
	{"28P01 28000 1045 1698", Fault{Denied: true}, "the server refuses user or password"},
	{"3D000 1046 1049", Fault{}, "there is no such database: create it first, and name it in the URL"},
	{"42601 1064", Fault{},
		"the server does not understand the statement: PostgreSQL 10, MySQL 8.0.1 or MariaDB 10.6 is needed, or later"},
	{"57014 1317 3024 1969", Fault{}, "the statement was interrupted: somebody killed it, or a time limit did"},
}

// SQLSTATEs about prepared statements: there is none of that name, there already is one.
const noStatement, twoStatements = "26000", "42P05"

// codeOf returns the code of an error that a database has answered, and what kind of database it is; "": none has.
func codeOf(err error) (string, sqltx.Dialect) {
	if e, is := errors.AsType[*mysql.MySQLError](err); is {
		return strconv.Itoa(int(e.Number)), sqltx.MySQL
	}
	if e, is := errors.AsType[interface { // pgx and lib/pq
		error
		SQLState() string
	}](err); is {
		return e.SQLState(), sqltx.PostgreSQL
	}
	return "", 0
}

// unclear are the codes, or how they begin, after which a statement may have had its effect: the connection, a
// shutdown, the system, the server itself; shutting down, while committing, connection killed.
var unclear = []string{"40003", "08", "57P", "58", "XX", "1053", "1180", "1927"}

// Of says what an error means. What is marked as [ErrUnknown] is never to be repeated.
func Of(err error) (f Fault) {
	if err == nil {
		return Fault{}
	}
	code, kind := codeOf(err)
	for _, known := range faults {
		if slices.Contains(strings.Fields(known.codes), code) {
			f = known.is
			f.Hint = known.hint
		}
	}
	text := err.Error()
	f.Undone = code != "" && !slices.ContainsFunc(unclear, func(u string) bool { return strings.HasPrefix(code, u) })
	switch {
	case code == "" && unverified(err):
		f = Fault{Denied: true,
			Hint: "servers on other machines must prove who they are: SSL_CERT_FILE names who vouches for this one, " +
				"if the system does not know; where nobody else can listen or answer, sslmode=disable (MySQL: " +
				"tls=false) in the URL does without"}
	case code == "": // not an answer
		f.Busy, f.Ended = errors.Is(err, ErrConflict), ended(err)
	case kind == sqltx.PostgreSQL:
		f.Busy = f.Busy || code == "0A000" && strings.Contains(text, "cached plan") || // the table was made anew
			code == "23505" && strings.Contains(text, "pg_") // somebody creates the tables at the same moment
	}
	f.Undone = f.Undone || unconnected(err)
	f.Over = f.Ended && code != ""
	if errors.Is(err, ErrUnknown) {
		f.Busy, f.Ended = false, false
	}
	return f
}

// ended reports that a connection has ended without a word.
func ended(err error) bool {
	return !unconnected(err) &&
		task.IsAny(err, io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, mysql.ErrInvalidConn)
}

// unconnected reports that no connection could be made.
func unconnected(err error) bool {
	_, pgx := errors.AsType[*pgconn.ConnectError](err)
	e, network := errors.AsType[*net.OpError](err)
	return pgx || network && e.Op == "dial"
}

// unverified reports that a server speaks no TLS, or has no certificate for its name.
func unverified(err error) bool {
	_, bad := errors.AsType[*tls.CertificateVerificationError](err)
	return bad || errors.Is(err, mysql.ErrNoTLS) || strings.Contains(err.Error(), "server refused TLS connection")
}

// Pooler reports that a statement has failed since a pooler hands out another session each time.
func Pooler(err error) bool {
	code, _ := codeOf(err)
	return code == noStatement || code == twoStatements
}

// Explain puts before an error what the user can do about it, and marks it as [driver.ErrDenied] if no second try can
// mend it. kind is the database that was asked.
func Explain(err error, kind sqltx.Dialect) error {
	f := Of(err)
	if _, is := codeOf(err); is != 0 && is != kind {
		f.Hint = fmt.Sprintf("this is not a database of that kind: New wants sqllock.%v as its Dialect", is)
	}
	if f.Denied {
		err = fmt.Errorf("%w: %w", driver.ErrDenied, err)
	}
	if f.Hint != "" {
		err = fmt.Errorf("%s: %w", f.Hint, err)
	}
	if f.NoTable {
		err = fmt.Errorf("%w: %w", ErrNoTable, err)
	}
	return err
}

// ErrNoTable marks the error of a statement whose table does not exist.
var ErrNoTable = errors.New("a table is missing")

// ErrConflict says that a step was made in vain. The same step may succeed now.
var ErrConflict = errors.New("others change the same row, or keep it locked")

// ErrUnknown marks what is never to be repeated, since it may have had its effect.
var ErrUnknown = errors.New("it may or may not have been done")

// Unknown marks the error of a statement that writes as [ErrUnknown], unless the server says that nothing was done.
func Unknown(err error) error {
	if err == nil || Of(err).Undone || errors.Is(err, driver.ErrNotDone) || errors.Is(err, ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnknown, err)
}

// Conn is a pool, or the connection of a transaction.
type Conn interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Retry repeats f while its error says that it may be repeated, until ctx ends.
func Retry(ctx context.Context, f func() error) error {
	var p Pause
	for {
		err := f()
		if err == nil || !Of(err).Again() {
			return err
		}
		if !p.Wait(ctx) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// Pause is the time between two attempts: the same for all, so that nobody who has tried for long is put off for longer
// than a newcomer. Only a row that stays locked is asked for less often.
type Pause struct{ begun time.Time }

// Wait waits for the next attempt. It returns false if ctx ends first.
func (p *Pause) Wait(ctx context.Context) bool {
	d := 5 * time.Millisecond
	switch now := time.Now(); {
	case p.begun.IsZero():
		p.begun = now
		d = 200 * time.Microsecond
	case now.Sub(p.begun) < 3*time.Second:
		d = time.Millisecond
	}
	return task.Sleep(ctx, task.Jitter(d))
}
