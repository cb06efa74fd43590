package pgxfence_test

import (
	"context"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

// One pool serves the locks and the fenced transaction.
func Example() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, "postgres://app@db.example.com/app")
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	locks := pawl.New(sqllock.NewPgx(pool, nil)) // A migration has created the tables.
	defer locks.Close()

	err = pgxfence.Do(ctx, pool, locks.Mutex("stock:1001"), func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "UPDATE stock SET n = n - 1 WHERE item = 1001")
		return err
	})
	if err != nil {
		log.Print(err)
	}
}
