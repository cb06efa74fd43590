package tables_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// A table that another program locks in, by statements of its own.
func ExamplePlain() {
	ctx := context.Background()
	db, stop := postgres() // your *sql.DB
	defer stop()
	store := tables.New(db, sqltx.PostgreSQL, tables.Plain{})
	defer store.Close()
	if err := store.CreateSchema(ctx); err != nil {
		fmt.Println(err)
		return
	}
	locks := pawl.New(store)
	defer locks.Close()

	const take = "INSERT INTO distributed_lock VALUES ('order:1', 'other', now() + '30 seconds')"
	err := locks.Mutex("order:1").Do(ctx, func(context.Context) error {
		_, err := db.Exec(take)
		fmt.Println("the other program is kept out:", err != nil)
		return nil
	})
	if err != nil {
		fmt.Println(err)
	}
	if _, err := db.Exec(take); err != nil {
		fmt.Println(err)
	}
	_, err = locks.Mutex("order:1").TryLock(ctx)
	var held *pawl.HeldError
	fmt.Println("pawl is kept out:", errors.As(err, &held), "by", held.Holder.Label)
	// Output:
	// the other program is kept out: true
	// pawl is kept out: true by other
}
