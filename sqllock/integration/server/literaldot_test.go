package server_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// This file tests Options.Table with a schema that is missing or hidden, so that the dot becomes part of a table's name.

var dropStatement = regexp.MustCompile("DROP TABLE [^;\n]*_state[\"`]")

// strayTablesRemedy returns the statement of the manual that drops the stray tables of locks.pawl_lock.
func (s product) strayTablesRemedy(t *testing.T) string {
	page, err := os.ReadFile("../../../docs/reference/rare-cases.md")
	check(t, err)
	for _, statement := range dropStatement.FindAllString(string(page), -1) {
		if strings.Contains(statement, s.dialect.Quote("locks.pawl_lock")) {
			return strings.ReplaceAll(statement, "shop.", "pawl.") // the database of the tests' URL
		}
	}
	t.Fatal("the manual has no statement that drops the stray tables")
	return ""
}

// createWithDot creates tables that have the dot of s.table in their names, as an earlier release did without that schema.
func (s product) createWithDot(t *testing.T) {
	statements, err := sqllock.Schema(s.dialect, &sqllock.Options{Table: "stray"})
	check(t, err)
	for statement := range strings.SplitSeq(strings.TrimSuffix(statements, ";\n"), ";\n") {
		s.exec(t, strings.ReplaceAll(statement, "stray", s.table))
	}
}

// testLiteralDot uses a server on which user cannot see the schema locks until reveal has run.
func testLiteralDot(t *testing.T, admin, user product, reveal func()) {
	warnings := testkit.CaptureDefaultLog(t, "Options.Table")
	admin.table, user.table = "locks.pawl_lock", "locks.pawl_lock"
	says := []string{"the schema locks is missing or hidden from this user", "grant access", "drop the stray tables"}

	user.createWithDot(t)
	first := user.open(t)
	held := mustAcquire(t, first, "held", time.Minute)
	check(t, try(t, first, "a"))
	warnings.WantWarning(t, "at the first use of the tables", says...)

	reveal()
	second := user.onCallersPool(t)
	if err := try(t, second, "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa name that is held in the table with a dot: %v", testkit.ViolationIf(err == nil), err)
	}
	warnings.WantWarning(t, "once the schema is visible", says...)

	found := examine(t, second)
	found.want(t, "table name", driver.Warning, says[0])
	if remedy := found["table name"].Remedy; !strings.Contains(remedy, says[2]) {
		t.Errorf("the remedy is %q", remedy)
	}

	// The remedy must leave the tables in the schema alone, whose names differ only by quotes.
	ddl, err := sqllock.Schema(admin.dialect, &sqllock.Options{Table: admin.table})
	check(t, err)
	for statement := range strings.SplitSeq(strings.TrimSuffix(ddl, ";\n"), ";\n") {
		user.exec(t, statement)
	}
	mustRelease(t, first, held)
	first.Close()
	second.Close()
	drop := admin.strayTablesRemedy(t)
	if _, err := admin.DB().Exec(strings.NewReplacer(`"`, "", "`", "").Replace(drop)); err == nil {
		t.Fatal("VIOLATION: the statement drops other tables if a shell removes its quotes")
	}
	admin.exec(t, drop)

	repaired := user.onCallersPool(t) // It creates no tables.
	mustAcquire(t, repaired, "shared", time.Minute)
	if n := admin.count(t, "SELECT COUNT(*) FROM locks.pawl_lock"); n != 1 {
		t.Errorf("after the remedy, the table in the schema has %d rows", n)
	}
	if err := try(t, admin.open(t), "shared"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%safter the remedy, another user's lock: %v", testkit.ViolationIf(err == nil), err)
	}
	if f, ok := examine(t, repaired)["table name"]; ok {
		t.Errorf("after the remedy: %+v", f)
	}
	warnings.WantWarning(t, "after the remedy")
}

func TestLiteralDotIsAnnounced(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		s := postgres(t)
		testLiteralDot(t, s, s, func() { s.exec(t, "CREATE SCHEMA locks") })
	})
	t.Run("MariaDB", func(t *testing.T) {
		s := mariadb(t)
		s.exec(t, "CREATE DATABASE locks")
		s.exec(t, "CREATE USER shop IDENTIFIED BY '"+s.secrets()[0]+"'")
		s.exec(t, "GRANT ALL ON pawl.* TO shop")
		testLiteralDot(t, s, s.as("shop"), func() {
			s.exec(t, "GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON locks.* TO shop")
		})
	})
}

func TestNoTableIsCreatedWithADotInItsName(t *testing.T) {
	on(t, func(t *testing.T, admin product) {
		user := admin.withUser(t, "shop", 100)
		user.table = "locks.pawl_lock"
		if admin.dialect == sqllock.MySQL {
			admin.exec(t, "CREATE DATABASE locks") // It is hidden from the user.
		} else {
			user.Server = admin.behindPgBouncer(t).as("shop").Server
		}

		_, err := sqllock.Open(t.Context(), user.URL, &sqllock.Options{Table: user.table})
		testkit.WantClass(t, "Open", err, driver.ErrInvalid, "missing or hidden")
		if n := admin.count(t, "SELECT COUNT(*) FROM information_schema.tables WHERE table_name LIKE '%pawl_lock%'"); n > 0 {
			t.Fatalf("VIOLATION: %d tables were created", n)
		}

		remedy := regexp.MustCompile(`CREATE .*USER_NAME`).FindString(err.Error())
		for statement := range strings.SplitSeq(strings.ReplaceAll(remedy, "USER_NAME", "shop"), ";") {
			admin.exec(t, statement)
		}
		mustAcquire(t, user.open(t), "x", time.Minute)
		if n := admin.count(t, "SELECT COUNT(*) FROM locks.pawl_lock"); n != 1 {
			t.Errorf("after the remedy, the table in the schema has %d rows", n)
		}
	})
}
