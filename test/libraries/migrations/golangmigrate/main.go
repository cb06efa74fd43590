// This program applies the files in ./migrations with golang-migrate. Any number of replicas can run it at once.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/golang-migrate/migrate/v4"
	_ "github.com/golang-migrate/migrate/v4/database/postgres"
	_ "github.com/golang-migrate/migrate/v4/source/file"
	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
)

func main() {
	ctx, url := context.Background(), os.Getenv("DATABASE_URL")
	backend, err := sqllock.Open(ctx, url, nil)
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()

	err = locks.Mutex("migrations").Do(ctx, func(ctx context.Context) error {
		m, err := migrate.New("file://migrations", url) // must be inside Do
		if err != nil {
			return err
		}
		defer m.Close()
		context.AfterFunc(ctx, func() { m.GracefulStop <- true }) // start no further file if the lock is lost
		if err := m.Up(); err != nil && !errors.Is(err, migrate.ErrNoChange) {
			return err
		}
		return ctx.Err() // Up also returns nil if it was stopped
	})
	if err != nil {
		log.Fatal(err)
	}
}
