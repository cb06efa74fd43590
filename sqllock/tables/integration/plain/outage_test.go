package plain_test

import (
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestErrorsOfAnOutage(t *testing.T) { checkCase(t, "the same errors in every call") }

func TestWaiterNoticesAnOutage(t *testing.T) { checkCase(t, "killed under a waiter") }

// checkCase runs one case of the client's suite on each database.
func checkCase(t *testing.T, name string) {
	cases := clienttest.Cases()
	i := slices.IndexFunc(cases, func(c clienttest.Case) bool { return c.Name == name })
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		layout := tables.Plain{Table: "outage"}
		db.Create(t, layout)
		cases[i].Check(t, clienttest.Harness{
			Open:  func(t testing.TB) driver.Driver { return rowtest.Open(t, db.URL, layout) },
			Kinds: []driver.Kind{driver.Exclusive},
			Freeze: func(testing.TB) func() {
				db.Server.Stop()
				return db.Server.Cont
			},
			Kill: func(testing.TB) func() {
				db.Server.Kill()
				return db.Server.Restart
			},
		})
	})
}
