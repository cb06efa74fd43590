package fence

import (
	"context"
	"database/sql"
	"runtime"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// found is a pool in which every table is there. (This module has no database: what Do does is tested in
// test/fence.)
type found struct{ sqltx.DB[*sql.Tx] }

func (found) Row(context.Context, string, []any, ...any) error { return nil }

// What Do remembers of a pool goes with the pool.
func TestPoolIsForgotten(t *testing.T) {
	remembered := func() (n int) {
		knownTables.Range(func(any, any) bool { n++; return true })
		return n
	}
	for range 100 {
		if _, err := ensureTable(t.Context(), found{sqltx.Std(new(sql.DB))}, Table{Dialect: PostgreSQL}); err != nil {
			t.Fatal(err)
		}
	}
	for end := time.Now().Add(20 * time.Second); remembered() > 0; time.Sleep(time.Millisecond) {
		if runtime.GC(); time.Now().After(end) {
			t.Fatalf("%d pools that are gone are remembered", remembered())
		}
	}
}
