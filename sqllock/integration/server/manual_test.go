package server_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// manualOwnPool has the code of "Use your own pool" in docs/backends/sql.md.
func manualOwnPool(ctx context.Context, db *sql.DB, work func(context.Context) error) error {
	backend := sqllock.New(db, sqllock.PostgreSQL, nil) // or sqllock.MySQL, also for MariaDB
	locks := pawl.New(backend)
	defer locks.Close() // leaves db open

	if err := backend.CreateSchema(ctx); err != nil { // unless a migration creates the tables
		return err
	}
	return locks.Mutex("report").Do(ctx, work)
}

func TestManualUsesTheCallersPool(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	db := s.pool(t, "")
	other := pawl.New(sqllock.New(s.pool(t, ""), s.dialect, nil))
	defer other.Close()
	nothing := func(context.Context) error { return nil }

	// Without the tables, a wait that has no deadline ends by itself.
	err := other.With(pawl.Options{TTL: 3 * time.Second}).Mutex("report").Do(t.Context(), nothing)
	if !errors.Is(err, pawl.ErrUnavailable) {
		t.Errorf("without the tables: got %v, want ErrUnavailable", err)
	}
	mustSay(t, "without the tables", err, "CreateSchema")

	err = manualOwnPool(t.Context(), db, func(context.Context) error {
		return other.Mutex("report").TryDo(t.Context(), nothing)
	})
	if !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%sanother client during the work: got %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}

	// The pool is still open, and tables that exist are no error.
	check(t, manualOwnPool(t.Context(), db, nothing))
}
