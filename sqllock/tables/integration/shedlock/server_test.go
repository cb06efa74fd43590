package shedlock_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// TestServer has the tests that share a server, each with a table of its own.
func TestServer(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := rowtest.Start(t, name)
			opts := tables.ShedLock{Table: "jobs", Tokens: "job_tokens"}
			create(t, db, opts)
			t.Run("late_commits", func(t *testing.T) {
				rowtest.LateCommits(t, db, func(url string) driver.Driver { return open(t, url, opts) })
			})
			t.Run("locked_rows", func(t *testing.T) {
				rowtest.LockedRows(t, db, open(t, db.URL, opts), "jobs", "name")
			})
			t.Run("bad_input", func(t *testing.T) { testMisconfigurationIsExplained(t, db) })
			t.Run("privileges", func(t *testing.T) { testDocumentedPrivilegesAreEnough(t, db) })
			t.Run("peer", func(t *testing.T) { testOtherProgramsAreExcluded(t, db) })
			if name == "MariaDB" {
				t.Run("idle", func(t *testing.T) { rowtest.IdleWaiters(t, db, open(t, db.URL, opts)) })
				t.Run("collation", func(t *testing.T) { testNamesThatTheCollationEquatesAreRefused(t, db) })
			}
		})
	}
}

func open(t testing.TB, url string, opts tables.ShedLock) *tables.Driver {
	t.Helper()
	d, err := tables.Open(context.Background(), url, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// says wants an error with these words, and without the password.
func says(t *testing.T, what string, err error, words ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: no error", what)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: the error does not say %q: %v", what, w, err)
		}
	}
	if strings.Contains(err.Error(), "sesame") {
		t.Errorf("%s: the error shows the password", what)
	}
}

func lock(t *testing.T, d driver.Driver, name string) error {
	t.Helper()
	l, err := pawl.New(d).Mutex(name).TryLock(t.Context())
	if err == nil {
		err = l.Unlock()
	}
	return err
}
