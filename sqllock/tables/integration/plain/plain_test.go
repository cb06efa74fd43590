// Package plain_test tests the layout tables.Plain on PostgreSQL and MariaDB.
package plain_test

import (
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestConformance(t *testing.T) {
	opts := tables.Plain{Tokens: "distributed_lock_tokens"}
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		db.Create(t, opts)
		rowtest.Conform(t, db,
			func() driver.Driver { return tables.New(db.DB, db.Dialect, opts) },
			func(name string) { db.Exec(t, "DELETE FROM distributed_lock WHERE lock_key = "+db.Placeholder(), name) })
	})
}
