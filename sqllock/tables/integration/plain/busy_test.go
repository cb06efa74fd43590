package plain_test

import (
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestBusyClientKeepsItsLease(t *testing.T) {
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			db, layout := rowtest.Start(t, name), tables.Plain{Table: "locks", Tokens: "lock_tokens"}
			db.Create(t, layout)
			vanishtest.BusyClient(t, db.Server,
				func(url string) driver.Driver { return rowtest.Open(t, url, layout) },
				func(pool *sql.DB) driver.Driver { return tables.New(pool, db.Dialect, layout) })
		})
	}
}
