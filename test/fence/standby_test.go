package fence_test

import (
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/fence"
)

// A standby refuses even the reads of a serializable session. That says nothing about the table or the privileges.
func TestPostgresStandbyIsNotBlamedOnPrivileges(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	d.exec(t, "ALTER SYSTEM SET default_transaction_isolation = serializable")
	d.server.Kill()
	if err := os.WriteFile(filepath.Join(d.server.Dir, "data", "standby.signal"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	d.server.Restart()
	marks := fence.Table{Dialect: fence.PostgreSQL}
	err := marks.Do(t.Context(), d.server.DB(), newLocks(t).Mutex("a"), func(context.Context, *sql.Tx) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "standby") || strings.Contains(err.Error(), "migration") {
		t.Errorf("got %v, want an error about the standby", err)
	}
}
