package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// A resource has the lock's name without the backend's prefix. The error must lead to the remedy, which must work.
func TestApplicationsWithPrefixesNeedTheirOwnTables(t *testing.T) {
	t.Parallel()
	d := openSQLite(t, immediate())
	nightly := func(prefix string) *pawl.Mutex {
		backend, err := sqllock.Open(t.Context(), "sqlite://"+d.file+".locks", &sqllock.Options{Prefix: prefix})
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(backend)
		t.Cleanup(func() { locks.Close() })
		return locks.Mutex("nightly")
	}
	billing, mail := nightly("billing/"), nightly("mail/")
	nothing := func(context.Context, *sql.Tx) error { return nil }
	err := billing.Do(t.Context(), func(ctx context.Context) error {
		if err := fence.Do(t.Context(), d.DB, mail, nothing); err != nil {
			return err
		}
		err := fence.Do(ctx, d.DB, billing, nothing)
		_, stale := errors.AsType[*fence.StaleError](err)
		if !stale || !strings.Contains(err.Error(), "Prefix") || !strings.Contains(err.Error(), "Table.Name") {
			t.Errorf("%sin a shared table: got %v, want a StaleError with the cause and the remedy",
				testkit.ViolationIf(err == nil), err)
		}
		return fence.Table{Name: "billing_fence"}.Do(ctx, d.DB, billing, nothing)
	})
	if err != nil {
		t.Error(err)
	}
}
