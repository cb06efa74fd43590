package shedlock_test

import (
	"testing"

	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The documented privileges are enough, and the error names a missing one.
func testDocumentedPrivilegesAreEnough(t *testing.T, db rowtest.Database) {
	grant := func(right, table string) { db.Exec(t, "GRANT "+right+" ON "+table+" TO clerk") }
	other := db.CreateUser(t, "clerk")
	opts := tables.ShedLock{Table: "jobs", Tokens: "job_tokens"}
	_, err := tables.Open(t.Context(), other, opts)
	says(t, "no right", err, "lacks a privilege")
	grant("SELECT", "jobs")
	says(t, "SELECT alone", lock(t, rowtest.Open(t, other, opts), "x"), "lacks a privilege")
	if r, err := rowtest.Open(t, other, opts).Inspect(t.Context(), "x"); err != nil || len(r.Holds) > 0 {
		t.Errorf("to look needs SELECT alone: %+v, %v", r, err)
	}
	grant("INSERT, UPDATE", "jobs")
	grant("SELECT, INSERT, UPDATE", "job_tokens")
	if err := lock(t, rowtest.Open(t, other, opts), "x"); err != nil {
		t.Errorf("with the rights that the documentation names: %v", err)
	}
}
