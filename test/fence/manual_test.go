package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// This file has the code of docs/reference/fencing.md for All and Striped. Each snippet is the body of a function.

func manualAll(ctx context.Context, locks *pawl.Client, db *sql.DB, from, to string,
	transfer func(context.Context, *sql.Tx) error) error {
	accounts := pawl.All(locks.Mutex("account:"+from), locks.Mutex("account:"+to))
	return fence.Do(ctx, db, accounts, func(ctx context.Context, tx *sql.Tx) error {
		return transfer(ctx, tx) // both accounts are fenced
	})
}

func manualAny(ctx context.Context, locks *pawl.Client, db *sql.DB, user string,
	sellFrom func(context.Context, *sql.Tx, int) (bool, error)) (bool, error) {
	stock := locks.Striped("stock:1001", 8)
	return stock.Any(ctx, stock.Of(user), func(ctx context.Context, row int) (bool, error) {
		var sold bool
		err := fence.Do(ctx, db, stock.Segment(row), func(ctx context.Context, tx *sql.Tx) (err error) {
			sold, err = sellFrom(ctx, tx, row) // only this row is fenced
			return err
		})
		return sold && err == nil, err
	})
}

// manualShop is a database whose locks are in memory.
type manualShop struct {
	*database
	backend *memlock.Driver
}

func TestManual(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) *database{
		"PostgreSQL": openPostgres,
		"MariaDB":    openMariaDB,
		"SQLite":     func(t testing.TB) *database { return openSQLite(t, immediate()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := manualShop{database: open(t), backend: memlock.New()}
			defer s.backend.Close()
			s.exec(t, "DROP TABLE pawl_fence") // The snippets need no migration.

			t.Run("TransfersLoseNoUpdate", s.transfersLoseNoUpdate)
			t.Run("EachAccountIsFenced", s.eachAccountIsFenced)
			t.Run("WholeStockIsSold", s.wholeStockIsSold)
			t.Run("SaleIsReportedWithErrLost", s.saleIsReportedWithErrLost)
			t.Run("EachSegmentIsFenced", s.eachSegmentIsFenced)
		})
	}
}

// process returns the client of one more process.
func (s manualShop) process(t *testing.T) *pawl.Client {
	locks := pawl.New(s.backend.Share())
	t.Cleanup(func() { locks.Close() })
	return locks
}

// add reads and writes in two statements, so that overlapping calls would lose an update.
func (s manualShop) add(ctx context.Context, tx *sql.Tx, item string, amount int) error {
	n, err := s.left(ctx, tx, item)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, s.q("UPDATE stock SET n = ? WHERE item = ?"), n+amount, item)
	return err
}

func (s manualShop) transferOne(t *testing.T, from, to string) error {
	return manualAll(t.Context(), s.process(t), s.DB, from, to, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.add(ctx, tx, from, -1); err != nil {
			return err
		}
		return s.add(ctx, tx, to, 1)
	})
}

func (s manualShop) sellFrom(ctx context.Context, tx *sql.Tx, row int) (bool, error) {
	item := fmt.Sprint("row", row)
	n, err := s.left(ctx, tx, item)
	if err != nil || n < 1 {
		return false, err
	}
	return true, s.add(ctx, tx, item, -1)
}

// overtake claims a name for a later holder. Each lease of that name is then like that of a paused process.
func (s manualShop) overtake(t *testing.T, name string) {
	t.Helper()
	err := s.claimed(t.Context(), sql.LevelDefault, name, hold("later", math.MaxInt64), false, func(*sql.Tx) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
}

func (s manualShop) wantStock(t *testing.T, item string, want int) {
	t.Helper()
	if got := s.stock(t, item); got != want {
		t.Errorf("%s%s has %d, want %d", testkit.ViolationIf(!t.Failed()), item, got, want)
	}
}

func (s manualShop) transfersLoseNoUpdate(t *testing.T) {
	s.exec(t, "INSERT INTO stock VALUES ('a', 10), ('b', 10)")

	var transfers sync.WaitGroup
	for _, c := range []struct{ from, to string }{{"a", "b"}, {"b", "a"}, {"a", "b"}, {"b", "a"}, {"a", "b"}, {"a", "a"}} {
		transfers.Go(func() {
			if err := s.transferOne(t, c.from, c.to); err != nil {
				t.Errorf("from %s to %s: %v", c.from, c.to, err)
			}
		})
	}
	transfers.Wait()

	s.wantStock(t, "a", 9)
	s.wantStock(t, "b", 11)
}

func (s manualShop) eachAccountIsFenced(t *testing.T) {
	s.exec(t, "INSERT INTO stock VALUES ('valid', 10), ('stale', 10)")
	if err := s.transferOne(t, "valid", "stale"); err != nil {
		t.Fatal(err)
	}
	s.overtake(t, "account:stale")

	for from, to := range map[string]string{"valid": "stale", "stale": "valid"} {
		err := s.transferOne(t, from, to)
		if !errors.Is(err, fence.ErrStale) {
			t.Errorf("%sfrom %s to %s: got %v, want ErrStale", testkit.ViolationIf(err == nil), from, to, err)
		}
		s.wantStock(t, "valid", 9)
		s.wantStock(t, "stale", 11)
	}
}

func (s manualShop) wholeStockIsSold(t *testing.T) {
	s.exec(t, "INSERT INTO stock VALUES ('row2', 3), ('row5', 1)")

	var sales atomic.Int32
	var buyers sync.WaitGroup
	for i := range 6 {
		buyers.Go(func() {
			sold, err := manualAny(t.Context(), s.process(t), s.DB, fmt.Sprint("buyer", i), s.sellFrom)
			if err != nil {
				t.Error(err)
			}
			if sold {
				sales.Add(1)
			}
		})
	}
	buyers.Wait()

	if n := sales.Load(); n != 4 {
		t.Errorf("%s%d of 4 items were sold", testkit.ViolationIf(n > 4), n)
	}
	s.wantStock(t, "row2", 0)
	s.wantStock(t, "row5", 0)
}

// expiresAtRelease is a driver whose holds expire just before they are released.
type expiresAtRelease struct{ *memlock.Driver }

func (d expiresAtRelease) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d.Expire(h.Name)
	return d.Driver.Release(ctx, h, end)
}

func (s manualShop) saleIsReportedWithErrLost(t *testing.T) {
	s.exec(t, "INSERT INTO stock VALUES ('row1', 1)")
	locks := pawl.New(expiresAtRelease{s.backend.Share()})
	defer locks.Close()

	sold, err := manualAny(t.Context(), locks, s.DB, "f", s.sellFrom) // "f" begins at row 1.
	if !sold || !errors.Is(err, pawl.ErrLost) {
		t.Errorf("got %v and %v, want true and ErrLost", sold, err)
	}
	s.wantStock(t, "row1", 0)
}

func (s manualShop) eachSegmentIsFenced(t *testing.T) {
	s.exec(t, "INSERT INTO stock VALUES ('row3', 1), ('row4', 1)")
	s.overtake(t, "stock:1001#003")

	sold, err := manualAny(t.Context(), s.process(t), s.DB, "d", s.sellFrom) // "d" begins at row 3.
	if sold || !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sgot %v and %v, want false and ErrStale", testkit.ViolationIf(sold), sold, err)
	}
	s.wantStock(t, "row3", 1)

	sold, err = manualAny(t.Context(), s.process(t), s.DB, "a", s.sellFrom) // "a" begins at row 4.
	if !sold || err != nil {
		t.Errorf("under another segment: got %v and %v, want a sale", sold, err)
	}
	s.wantStock(t, "row4", 0)
}
