package plain_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/pooltest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestFullPoolIsNamedInEveryCall(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		for _, layout := range []tables.Layout{tables.Plain{Table: "full_pool"}, tables.ShedLock{Table: "full_shedlock"}} {
			db.Create(t, layout)
			pool := poolOfOne(t, db)
			pooltest.Full(t, tables.New(pool, db.Dialect, layout), func(while func()) {
				conn, err := pool.Conn(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				while()
			})
		}
	})
}

func poolOfOne(t *testing.T, db rowtest.Database) *sql.DB {
	pool, err := sqllock.OpenDB(db.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	pool.SetMaxOpenConns(1)
	return pool
}

func TestPausedServerIsNotBlamedOnThePool(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		layout := tables.Plain{Table: "paused"}
		db.Create(t, layout)
		locks := pawl.New(tables.New(poolOfOne(t, db), db.Dialect, layout))
		defer locks.Close()
		if _, err := locks.Inspect(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		db.Server.Stop()
		defer db.Server.Cont()
		_, err := locks.Mutex("a").TryLock(t.Context())
		if !errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, fault.ErrPoolExhausted) {
			t.Errorf("got %v, want ErrUnavailable without a word about the pool", err)
		}
	})
}
