package once_test

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

// On a pool of pgx a request that comes twenty times makes one order, with the lock and without it.
func TestPgx(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	pool, err := pgxpool.New(t.Context(), d.dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	_, some := clients(t, 2, pawl.Options{})
	for key, locks := range map[string][]*pawl.Client{"locked": some, "lockless": {nil, nil}} {
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				o, err := pgxfence.OnceInTx(t.Context(), locks[i%2], pool, d.Table, key, day,
					func(ctx context.Context, tx pgx.Tx) (order, error) {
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
