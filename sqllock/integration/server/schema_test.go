package server_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// A dot in Options.Table names a schema, unless it is a part of an existing table's name.
func testDotInTableNameSelectsASchema(t *testing.T, s product) {
	rows := func(table string) int { return s.count(t, "SELECT COUNT(*) FROM "+table) }
	s.exec(t, "CREATE SCHEMA ops")
	s.table = "ops.locks"
	mustAcquire(t, s.open(t), "x", time.Minute)
	if n := rows("ops.locks"); n != 1 {
		t.Errorf("ops.locks has %d rows", n)
	}

	s.table = "later.locks"
	s.createWithDot(t)
	mustAcquire(t, s.open(t), "x", time.Minute)
	if n := rows(s.dialect.Quote("later.locks")); n != 1 {
		t.Errorf("the table with a dot has %d rows", n)
	}
	s.exec(t, "CREATE SCHEMA later")
	if err := try(t, s.open(t), "x"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa name that is held in the table with a dot: %v", testkit.ViolationIf(err == nil), err)
	}
}

// OpenExisting creates nothing, and missing tables hide no other finding.
func testOpenExistingCreatesNothing(t *testing.T, s product) {
	d, err := sqllock.OpenExisting(s.URL, &sqllock.Options{Table: s.table})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	findings := make(map[string]driver.Finding)
	for _, f := range d.Examine(within(t, soon), time.Minute) {
		findings[f.Check] = f
	}
	if f := findings["tables"]; f.Level != driver.Warning || !strings.Contains(f.Why, "missing") {
		t.Errorf("the finding about the tables: %+v", f)
	}
	for _, check := range []string{"role", "clock", "waiting"} {
		if f, ok := findings[check]; !ok || f.Level != driver.Fine {
			t.Errorf("the finding %q: %+v", check, f)
		}
	}
	if _, err := d.Inspect(within(t, soon), "x"); !errors.Is(err, sqllock.ErrNoTables) {
		t.Errorf("Inspect: %v", err)
	}
}
