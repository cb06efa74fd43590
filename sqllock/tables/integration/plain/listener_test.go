package plain_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// A driver of package sqllock listens on the only connection that the application leaves free.
func testListenerOfThePoolYields(t *testing.T, db rowtest.Database, layout tables.Plain) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	pool := db.Server.DB()
	pool.SetMaxOpenConns(3)

	listening := sqllock.New(pool, sqllock.PostgreSQL, nil)
	check(listening.CreateSchema(ctx))
	others := pawl.New(listening).With(pawl.Options{TTL: time.Hour})
	defer others.Close()
	lease, err := others.Mutex("long").Lock(ctx)
	check(err)
	defer lease.Unlock()
	for listening.Waiting() != "notifications" {
		check(ctx.Err())
		time.Sleep(20 * time.Millisecond)
	}
	time.Sleep(time.Second) // The driver reads its holds once it listens, which would make it yield too.

	locks := pawl.New(onPool(t, db, pool, layout))
	defer locks.Close()
	for range 2 {
		c, err := pool.Conn(ctx)
		check(err)
		defer c.Close()
	}
	check(locks.Mutex("beside a listener").Do(ctx, func(context.Context) error { return nil }))
}
