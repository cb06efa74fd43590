package plain_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func testSQLModes(t *testing.T, db rowtest.Database, opts tables.Plain) {
	modes := []string{"ANSI"}
	if !sqltest.UsesMySQL() {
		modes = append(modes, "EMPTY_STRING_IS_NULL", "ORACLE")
	}
	for _, mode := range modes {
		pool, err := sql.Open(db.Server.Driver, db.Server.DSN+"?sql_mode='"+mode+"'")
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(tables.New(pool, db.Dialect, opts))
		if err := locks.Mutex(mode).TryDo(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Errorf("%s: %v", mode, err)
		}
		locks.Close()
		pool.Close()
	}
}
