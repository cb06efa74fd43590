package sqllock_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Two clients on the same tables, as two processes would have them, exclude each other.
func Example() {
	ctx := context.Background()
	server := &testkit.Standalone{}
	defer server.Close()
	db := sqltest.StartPostgres(server).DB() // your *sql.DB

	backend := sqllock.New(db, sqllock.PostgreSQL, nil)
	if err := backend.CreateSchema(ctx); err != nil {
		log.Print(err)
		return
	}
	locks := pawl.New(backend)
	defer locks.Close()
	other := pawl.New(sqllock.New(db, sqllock.PostgreSQL, nil))
	defer other.Close()

	err := locks.Mutex("order:1001").Do(ctx, func(context.Context) error {
		err := other.Mutex("order:1001").TryDo(ctx, func(context.Context) error { return nil })
		fmt.Println("the other client finds it held:", errors.Is(err, pawl.ErrHeld))
		return nil
	})
	if err != nil {
		log.Print(err)
	}
	// Output: the other client finds it held: true
}

// Open makes a pool of its own, and creates the tables.
func ExampleOpen() {
	backend, err := sqllock.Open(context.Background(), "mysql://app@db.example.com/app", &sqllock.Options{Prefix: "shop/"})
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close() // It closes the backend and the pool.
}
