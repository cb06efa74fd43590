package once_test

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

// On a pool of pgx a request that comes twenty times makes one order, with the key's lock, without a lock, and fenced.
func TestPgx(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	pool, err := pgxpool.New(t.Context(), d.dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	_, some := clients(t, 2, pawl.Options{})
	d.exec(t, "DROP TABLE pawl_once")
	type work = func(context.Context, pgx.Tx) (order, error)
	for key, once := range map[string]func(*pawl.Client, work) (order, error){
		"locked": func(locks *pawl.Client, f work) (order, error) {
			return pgxfence.OnceInTx(t.Context(), locks, pool, record.Table{}, "locked", day, f)
		},
		"lockless": func(_ *pawl.Client, f work) (order, error) {
			return pgxfence.OnceInTx(t.Context(), nil, pool, d.Table, "lockless", day, f)
		},
		"fenced": func(locks *pawl.Client, f work) (order, error) {
			return pgxfence.OnceFenced(t.Context(), pool, locks.Mutex("stock"), "fenced", day, f)
		},
	} {
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				o, err := once(some[i%2], func(ctx context.Context, tx pgx.Tx) (order, error) {
					_, err := tx.Exec(ctx, "INSERT INTO orders (item, who) VALUES ($1, 'me')", key)
					return order{key, "me"}, err
				})
				if err != nil || o != (order{key, "me"}) {
					t.Errorf("%s%s: got %+v, %v", testkit.ViolationIf(err == nil), key, o, err)
				}
			})
		}
		wg.Wait()
		if n := d.orders(t, key); n != 1 {
			t.Errorf("VIOLATION: %s: %d orders, want one", key, n)
		}
	}
}
