package shedlock_test

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// TestServer has the tests that share a server, each with a table of its own.
func TestServer(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		opts := tables.ShedLock{Table: "jobs", Tokens: "job_tokens"}
		db.Create(t, opts)
		t.Run("late_commits", func(t *testing.T) {
			rowtest.LateCommits(t, db, func(url string) driver.Driver { return rowtest.Open(t, url, opts) })
		})
		t.Run("locked_rows", func(t *testing.T) {
			rowtest.LockedRows(t, db, rowtest.Open(t, db.URL, opts), "jobs", "name")
		})
		t.Run("bad_input", func(t *testing.T) { testMisconfigurationIsExplained(t, db) })
		t.Run("privileges", func(t *testing.T) { testDocumentedPrivilegesAreEnough(t, db) })
		t.Run("peer", func(t *testing.T) { testOtherProgramsAreExcluded(t, db) })
		if db.Name == "MariaDB" {
			t.Run("idle", func(t *testing.T) { rowtest.IdleWaiters(t, db, rowtest.Open(t, db.URL, opts)) })
			t.Run("collation", func(t *testing.T) { testNamesThatTheCollationEquatesAreRefused(t, db) })
		}
	})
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
