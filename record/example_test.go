package record_test

import (
	"context"
	"database/sql"
	"log"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/record"
)

var (
	locks *pawl.Client // on any backend
	db    *sql.DB      // the application's PostgreSQL database
)

// An order is inserted once, however often its request is sent. Every caller gets its ID.
func Example() {
	ctx, requestID := context.Background(), "7f3a"

	id, err := record.OnceInTx(ctx, locks, db, record.Table{}, "order:"+requestID, 24*time.Hour,
		func(ctx context.Context, tx *sql.Tx) (id int64, err error) {
			err = tx.QueryRowContext(ctx, "INSERT INTO orders (item) VALUES ($1) RETURNING id", "1001").Scan(&id)
			return id, err
		})
	if err != nil {
		log.Fatal(err)
	}
	log.Print("order ", id)
}
