package fence_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/fence"
)

// readOnly checks that nothing is claimed or created on a read-only server, even by MySQL's administrator.
func (d *database) readOnly(t *testing.T) {
	locks := newLocks(t)
	known := t.Name() + " known"
	if err := fence.Do(t.Context(), d.DB, locks.Mutex(known), func(context.Context, *sql.Tx) error { return nil }); err != nil {
		t.Fatal(err)
	}
	demoted := *d
	if d.Dialect == fence.MySQL {
		d.exec(t, "SET GLOBAL read_only = ON")
		defer d.exec(t, "SET GLOBAL read_only = OFF")
	} else {
		var err error
		if demoted.DB, err = sql.Open(d.server.Driver, d.server.DSN+"&default_transaction_read_only=on"); err != nil {
			t.Fatal(err)
		}
		defer demoted.Close()
	}
	work := func(*sql.Tx) error {
		t.Error("VIOLATION: the work ran on a read-only server")
		return nil
	}
	do := func(table fence.Table, name string) error {
		return table.Do(t.Context(), demoted.DB, locks.Mutex(name), func(_ context.Context, tx *sql.Tx) error { return work(tx) })
	}
	for what, err := range map[string]error{
		"a known resource": do(fence.Table{}, known),
		"a new resource":   do(fence.Table{}, t.Name()),
		"a new table":      do(fence.Table{Name: "on_the_replica"}, known),
		"Claim":            demoted.claimed(t.Context(), sql.LevelDefault, t.Name()+" claim", hold("a", 1), false, work),
		"ClaimShared":      demoted.claimed(t.Context(), sql.LevelDefault, t.Name()+" shared", hold("a", 1), true, work),
	} {
		if err == nil || !strings.Contains(err.Error(), "read-only") || strings.Contains(err.Error(), "migration") {
			t.Errorf("%s: got %v, want an error about the read-only server", what, err)
		}
	}
	if _, err := d.Exec("SELECT * FROM on_the_replica"); err == nil {
		t.Error("a table was created on the read-only server")
	}
}
