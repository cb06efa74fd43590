// This program applies the files in ./migrations with goose. Any number of replicas can run it at once.
package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pressly/goose/v3"
)

func main() {
	ctx, url := context.Background(), os.Getenv("DATABASE_URL")
	backend, err := sqllock.Open(ctx, url, nil)
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()
	db, err := sql.Open("pgx", url)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	err = locks.Mutex("migrations").Do(ctx, func(ctx context.Context) error {
		provider, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS("migrations"))
		if err != nil {
			return err
		}
		_, err = provider.Up(ctx)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
