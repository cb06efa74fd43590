package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
)

// Selling the last pieces, safely whatever happens to the process or to its lock: twenty customers want one of three
// phones.
func Example_do() {
	ctx := context.Background()
	locks := pawl.New(memlock.New()) // or redislock, zklock, etcdlock, sqllock …
	defer locks.Close()

	dir, _ := os.MkdirTemp("", "shop")
	defer os.RemoveAll(dir)
	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "shop.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close()
	if _, err := db.Exec("CREATE TABLE stock (id INT, n INT); INSERT INTO stock VALUES (1001, 3)"); err != nil {
		fmt.Println(err)
		return
	}

	errSoldOut := errors.New("sold out")
	var mu sync.Mutex
	customers := map[error]int{}
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			err := fence.Do(ctx, db, locks.Mutex("stock:1001"), func(ctx context.Context, tx *sql.Tx) error {
				var left int
				if err := tx.QueryRowContext(ctx, "SELECT n FROM stock WHERE id = 1001").Scan(&left); err != nil {
					return err
				}
				if left == 0 {
					return errSoldOut
				}
				_, err := tx.ExecContext(ctx, "UPDATE stock SET n = ? WHERE id = 1001", left-1)
				return err
			})
			mu.Lock()
			customers[err]++
			mu.Unlock()
		})
	}
	wg.Wait()
	fmt.Println("bought:", customers[nil], "too late:", customers[errSoldOut])
	// Output:
	// bought: 3 too late: 17
}
