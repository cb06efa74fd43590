package server_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
)

// The documented privileges are enough, and the error names a missing one.
func testDocumentedPrivilegesAreEnough(t *testing.T, s product) {
	s.open(t)
	var as func(user string) *sql.DB
	if s.dialect == sqllock.PostgreSQL {
		for _, u := range []string{"runs", "reader", "nobody1"} {
			s.exec(t, "CREATE ROLE "+u+" LOGIN PASSWORD 'pw'")
		}
		s.exec(t, fmt.Sprintf("GRANT SELECT, INSERT, UPDATE, DELETE ON %[1]s, %[1]s_process, %[1]s_state TO runs",
			s.table))
		s.exec(t, fmt.Sprintf("GRANT SELECT ON %[1]s, %[1]s_process, %[1]s_state TO reader", s.table))
		as = func(user string) *sql.DB {
			db, err := sql.Open("pgx", "postgres://"+user+":pw@"+s.Addr+"/postgres?sslmode=disable")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { db.Close() })
			return db
		}
	} else {
		for _, u := range []string{"runs", "reader", "nobody1"} {
			s.exec(t, "CREATE USER "+u+"@'%' IDENTIFIED BY 'pw'")
		}
		for _, table := range []string{s.table, s.table + "_process", s.table + "_state"} {
			s.exec(t, "GRANT SELECT, INSERT, UPDATE, DELETE ON pawl."+table+" TO runs@'%'")
			s.exec(t, "GRANT SELECT ON pawl."+table+" TO reader@'%'")
		}
		s.exec(t, "CREATE DATABASE vacant")
		s.exec(t, "GRANT CREATE TEMPORARY TABLES ON vacant.* TO nobody1@'%'")
		as = func(user string) *sql.DB {
			database := "pawl"
			if user == "nobody1" {
				database = "vacant"
			}
			db, err := sql.Open("mysql", user+":pw@tcp("+s.Addr+")/"+database)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { db.Close() })
			return db
		}
	}
	d := s.on(t, as("runs"), nil) // which creates nothing, since all is there
	exchange(t, d, s.on(t, as("runs"), nil))
	eventually(t, "a row", func() bool { _, err := d.Inspect(within(t, soon), "x"); return err == nil })

	// Emptied tables need no DDL, neither in a running driver nor in CreateSchema.
	for _, reopen := range []bool{false, true} {
		for _, table := range []string{s.table, s.table + "_process", s.table + "_state"} {
			s.exec(t, "DELETE FROM "+table)
		}
		if reopen {
			d = s.on(t, as("runs"), nil)
		}
		mustRelease(t, d, mustAcquire(t, d, "after emptying", time.Minute))
		if n := s.count(t, "SELECT COUNT(*) FROM "+s.table+"_state WHERE version = 2"); n != 1 {
			t.Errorf("the state table has %d rows", n)
		}
	}

	reads := sqllock.New(as("reader"), s.dialect, &sqllock.Options{Table: s.table})
	defer reads.Close()
	if _, err := reads.Inspect(within(t, soon), "x"); err != nil {
		t.Errorf("who may read cannot inspect: %v", err)
	}
	for _, f := range reads.Examine(within(t, soon), time.Minute) {
		if f.Check != "persistence" && f.Level != driver.Fine {
			t.Errorf("Examine by a read-only user: %+v", f)
		}
	}
	mustSay(t, "Try of who may only read", try(t, reads, "y"), "lacks a privilege", "UPDATE")
	nobody := sqllock.New(as("nobody1"), s.dialect, &sqllock.Options{Table: s.table})
	defer nobody.Close()
	if s.dialect == sqllock.PostgreSQL {
		mustSay(t, "Try of who may do nothing", try(t, nobody, "y"), "lacks a privilege")
	} else {
		mustSay(t, "CreateSchema of who may not", nobody.CreateSchema(context.Background()),
			"lacks a privilege", "CREATE")
	}
}
