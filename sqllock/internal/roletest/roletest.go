// Package roletest has the tests of read-only servers that sqllock and its shared tables have in common.
package roletest

import (
	"bytes"
	"database/sql"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Server is a proxy that makes one server look like a primary on some connections and like a read-only server on
// others. It models what the tests cannot run: MariaDB 12, whose read_only is a word, and a reader on shared storage.
// It replaces a variable in each statement with a literal of the same length.
type Server struct {
	DB    *sql.DB      // a pool through the proxy
	Links atomic.Int32 // the connections so far

	demoted atomic.Int32 // connections up to this number are read-only
}

// Spelling is how a variable reads on a primary and on a read-only server.
type Spelling struct{ Variable, Primary, ReadOnly string }

// Spellings returns the ways in which a server can say that it is read-only.
func Spellings(s *sqltest.Server) []Spelling {
	if s.Driver == "pgx" {
		return []Spelling{{"current_setting('transaction_read_only')", "'off'", "'on'"}}
	}
	return []Spelling{
		{"@@global.read_only", "0", "1"},
		{"@@global.read_only", "'OFF'", "'ON'"},
		{"@@global.read_only", "'OFF'", "'NO_LOCK'"},
		{"@@global.innodb_read_only", "0", "1"},
	}
}

// Start starts a proxy, whose connections reach a primary at first.
func Start(t *testing.T, s *sqltest.Server, how Spelling) *Server {
	server, proxy := new(Server), testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Down {
			return testkit.Pass
		}
		if l.Note == nil {
			l.Note = server.Links.Add(1)
		}
		value := how.Primary
		if l.Note.(int32) <= server.demoted.Load() {
			value = how.ReadOnly
		}
		value += strings.Repeat(" ", len(how.Variable)-len(value))
		copy(data, bytes.ReplaceAll(data, []byte(how.Variable), []byte(value)))
		return testkit.Pass
	})
	dsn := strings.Replace(s.DSN, s.Addr, proxy.Addr, 1)
	if s.Driver == "pgx" {
		dsn += "&default_query_exec_mode=exec" // A prepared statement would keep its first value.
	}
	db, err := sql.Open(s.Driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	server.DB = db
	return server
}

// FailOver makes the existing connections read-only. New ones reach a primary.
func (s *Server) FailOver() { s.demoted.Store(s.Links.Load()) }

// Demote makes all connections read-only.
func (s *Server) Demote() { s.demoted.Store(1 << 30) }

// Observer checks that a driver which only reads leaves a demoted primary at once, and that it can still inspect a
// replica, without a new connection for each read.
func Observer(t *testing.T, s *sqltest.Server, open func(*sql.DB) driver.Inspector) {
	for _, how := range Spellings(s) {
		server := Start(t, s, how)
		d := open(server.DB)
		inspect := func() {
			if _, err := d.Inspect(t.Context(), "x"); err != nil {
				t.Fatalf("%v: %v", how, err)
			}
		}
		list := func() {
			for _, err := range d.List(t.Context(), "") {
				if err != nil {
					t.Fatalf("%v: %v", how, err)
				}
			}
		}
		inspect()
		for name, read := range map[string]func(){"Inspect": inspect, "List": list} {
			server.FailOver()
			read()
			if server.Links.Load() == server.demoted.Load() {
				t.Errorf("%v: %s was answered by the old primary", how, name)
			}
		}
		server.Demote()
		const reads = 40
		before := server.Links.Load()
		for range reads {
			inspect()
		}
		if n := server.Links.Load() - before; n > reads/2 {
			t.Errorf("%v: %d new connections for %d reads of a replica", how, n, reads)
		}
	}
}

// DemoteBefore returns a pool for an administrator of MySQL or MariaDB, and a function that arms a demotion: the
// server becomes read-only just before the next statement with a word. The returned channel is closed at that moment,
// after demoted was called. promote makes the server writable again.
func DemoteBefore(t *testing.T, s *sqltest.Server, demoted func()) (db *sql.DB, arm func(word string) <-chan struct{},
	promote func()) {
	type trigger struct {
		word string
		done chan struct{}
	}
	var armed atomic.Pointer[trigger]
	admin, proxy := s.DB(), testkit.StartProxy(t, s.Addr)
	set := func(value string) {
		if _, err := admin.Exec("SET GLOBAL read_only = " + value); err != nil {
			t.Error(err)
		}
	}
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		next := armed.Load()
		if w == testkit.Up && next != nil && bytes.Contains(data, []byte(next.word)) && armed.CompareAndSwap(next, nil) {
			set("1")
			demoted()
			close(next.done)
		}
		return testkit.Pass
	})
	db, err := sql.Open(s.Driver, strings.Replace(s.DSN, s.Addr, proxy.Addr, 1))
	if err != nil {
		t.Fatal(err)
	}
	arm = func(word string) <-chan struct{} {
		next := &trigger{word, make(chan struct{})}
		armed.Store(next)
		return next.done
	}
	promote = func() { set("0") }
	t.Cleanup(func() {
		db.Close()
		promote()
	})
	return db, arm, promote
}

// Checksum returns a text that changes with the contents of some tables of MySQL or MariaDB.
func Checksum(t *testing.T, db *sql.DB, tables ...string) (sums string) {
	for _, table := range tables {
		var sum sql.NullString
		if err := db.QueryRow("CHECKSUM TABLE "+table).Scan(new(string), &sum); err != nil {
			t.Error(err)
		}
		sums += table + "=" + sum.String + " "
	}
	return sums
}
