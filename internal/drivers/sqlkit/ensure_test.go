package sqlkit

import (
	"database/sql"
	"runtime"
	"testing"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestPoolIsForgotten(t *testing.T) {
	var known KnownTables[bool]
	for range 100 {
		if _, err := known.Get(sqltx.Std(new(sql.DB)), sqltx.PostgreSQL, "t", func() (bool, error) { return true, nil }); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "no pool that is gone is remembered", func() bool {
		runtime.GC()
		for range known.tables.Range {
			return false
		}
		return true
	})
}
