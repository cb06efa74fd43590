package plain_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The privileges that the documentation names are enough.
func testDocumentedPrivilegesAreEnough(t *testing.T, db rowtest.Database) {
	other := db.CreateUser(t, "clerk")
	db.Exec(t, "GRANT SELECT, INSERT, UPDATE ON locks TO clerk")
	locks := pawl.New(rowtest.Open(t, other, tables.Plain{Table: "locks"}))
	l, err := locks.With(pawl.Options{TTL: time.Second}).Mutex("clerk's").TryLock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Unlock(); err == nil || !strings.Contains(err.Error(), "lacks a privilege") ||
		!strings.Contains(err.Error(), "DELETE") {
		t.Errorf("without DELETE: %v", err)
	}
	db.Exec(t, "GRANT DELETE ON locks TO clerk")
	if err := locks.Mutex("clerk's too").TryDo(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Errorf("with the rights that the documentation names: %v", err)
	}
}
