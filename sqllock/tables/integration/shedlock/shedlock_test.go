// Package shedlock_test tests the layout tables.ShedLock on PostgreSQL and MariaDB.
package shedlock_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func conform(t *testing.T, db rowtest.Database, opts tables.ShedLock) {
	db.Create(t, opts)
	rowtest.Conform(t, db,
		func() driver.Driver { return tables.New(db.DB, db.Dialect, opts) },
		func(name string) { db.Exec(t, "DELETE FROM shedlock WHERE name = "+db.Placeholder(), name) })
}

func TestConformance(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		conform(t, db, tables.ShedLock{Tokens: "shedlock_tokens"})
	})
}

func TestConformanceByTheClientsClock(t *testing.T) {
	t.Parallel()
	conform(t, rowtest.Start(t, "PostgreSQL"), tables.ShedLock{ClientClock: time.FixedZone("", -8*3600)})
}
