package gormfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func testStaleHolder(t *testing.T, s shop) {
	next := s
	next.locks = pawl.New(s.backend.Share())
	defer next.locks.Close()
	err := s.do(t, func(tx *gorm.DB) error {
		must(t, add(tx))
		s.backend.Expire("stock")
		must(t, next.do(t, add))
		add(tx.WithContext(context.Background()))
		return nil
	})
	if !errors.Is(err, pawl.ErrLost) {
		t.Errorf("%sa holder that has lost its lock: got %v, want ErrLost", testkit.ViolationIf(err == nil), err)
	}
	s.wantChanges(t, "after the next holder's change", 1)

	must(t, s.db.Exec("UPDATE pawl_fence SET token = token + 1000000000000").Error)
	if err := s.do(t, add); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sa token below the mark: got %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
	s.wantChanges(t, "after a stale claim", 1)
}

// An error that undoes only its statement does not end the function. On PostgreSQL there is no such error.
func testIgnoredError(t *testing.T, s shop) {
	err := s.do(t, func(tx *gorm.DB) error {
		must(t, add(tx))
		err := tx.Create(&Stock{ID: 1}).Error
		translates := s.db.TranslateError && s.driver != modernc // GORM knows only mattn's errors.
		if err == nil || errors.Is(err, gorm.ErrDuplicatedKey) != translates {
			t.Errorf("a duplicate key with TranslateError %v: got %v", s.db.TranslateError, err)
		}
		return add(tx)
	})
	if s.dialect != fence.PostgreSQL {
		must(t, err)
		s.wantChanges(t, "after an ignored error", 2)
		return
	}
	if err == nil || errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("got %v, want a definite failure", err)
	}
	s.wantChanges(t, "after an ignored error", 0)
}

// A step locks a stock and adds to it.
type step func(tx *gorm.DB, id int) error

// inHooks runs each step in the hook of an element of one slice. GORM calls all hooks, even after one has failed.
func inHooks(tx *gorm.DB, ids []int, do step) error {
	var orders []Order
	for _, id := range ids {
		orders = append(orders, Order{Hook: func(tx *gorm.DB) error { return do(tx, id) }})
	}
	if err := tx.Create(&orders).Error; err != nil {
		return err
	}
	return tx.Delete(&orders).Error
}

func inOrder(tx *gorm.DB, ids []int, do step) error {
	for _, id := range ids {
		if err := do(tx, id); err != nil {
			return err
		}
	}
	return nil
}

func testDeadlock(t *testing.T, s shop) {
	afterQuery := func(tx *gorm.DB, id int) error {
		// MariaDB reports the deadlock of a range only while its rows are read.
		err := tx.Clauses(clause.Locking{Strength: "UPDATE"}).Find(&[]Stock{}, "id IN ?", []int{id, -1}).Error
		if err != nil {
			return err
		}
		return addTo(tx, id)
	}
	afterRow := func(tx *gorm.DB, id int) error {
		if err := tx.Raw("SELECT n FROM stocks WHERE id = ? FOR UPDATE", id).Row().Scan(new(int)); err != nil {
			return err
		}
		return addTo(tx, id)
	}
	preparedAdd := func(tx *gorm.DB, id int) error { return addTo(prepared(tx), id) }
	nested := func(tx *gorm.DB, ids []int, do step) error {
		return tx.Transaction(func(tx *gorm.DB) error { return inOrder(tx, ids, do) })
	}

	for name, c := range map[string]deadlock{
		"statements":         {run: inOrder, step: addTo},
		"prepared":           {run: inOrder, step: preparedAdd},
		"nested Transaction": {run: nested, step: addTo},
		"hooks":              {run: inHooks, step: addTo},
		"hooks with queries": {run: inHooks, step: afterQuery},

		// GORM keeps only the text of the deadlock's error, and pawl has not seen it.
		"hooks with Row": {run: inHooks, step: afterRow, victimFails: true},
		"prepared hooks": {run: inHooks, step: preparedAdd, victimFails: true},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, s) })
	}

	if s.dialect == fence.MySQL { // PostgreSQL undoes only the nested transaction.
		ignore := func(tx *gorm.DB, ids []int, do step) error {
			nested(tx.Session(&gorm.Session{}), ids, do)
			return nil
		}
		t.Run("ignored", func(t *testing.T) { deadlock{run: ignore, step: addTo}.check(t, s) })
	}
}

type deadlock struct {
	run         func(tx *gorm.DB, ids []int, do step) error
	step        step
	victimFails bool // instead of being retried
}

// check runs two calls that lock two stocks in opposite orders, and then a third one each.
func (d deadlock) check(t *testing.T, s shop) {
	must(t, s.db.Exec("UPDATE stocks SET n = 0").Error)
	var runs, commits atomic.Int64
	var calls, bothLocked sync.WaitGroup
	bothLocked.Add(2)
	for _, ids := range [][]int{{1, 2, 3}, {2, 1, 4}} {
		meet := sync.OnceFunc(func() { bothLocked.Done(); bothLocked.Wait() })
		calls.Go(func() {
			defer meet()
			err := gormfence.Do(t.Context(), s.db, s.locks.Mutex(fmt.Sprint(ids)), func(_ context.Context, tx *gorm.DB) error {
				runs.Add(1)
				return d.run(tx, ids, func(tx *gorm.DB, id int) error {
					defer meet()
					return d.step(tx, id)
				})
			})
			if err == nil {
				commits.Add(1)
			} else if !d.victimFails {
				t.Error(err)
			}
		})
	}
	calls.Wait()

	if runs.Load() == 2 && commits.Load() == 2 {
		t.Error("there was no deadlock")
	}
	s.wantChanges(t, "after a deadlock", 3*int(commits.Load()))
}

func testRollbackBySQLite(t *testing.T, s shop) {
	const rollBack = "INSERT OR ROLLBACK INTO stocks (id, n) VALUES (1, 0)"
	for name, fail := range map[string]func(*gorm.DB) error{
		"Exec":     func(tx *gorm.DB) error { return tx.Exec(rollBack).Error },
		"query":    func(tx *gorm.DB) error { return tx.Raw(rollBack + " RETURNING id").Scan(new(int)).Error },
		"Row":      func(tx *gorm.DB) error { return tx.Raw(rollBack + " RETURNING id").Row().Scan(new(int)) },
		"prepared": func(tx *gorm.DB) error { return prepared(tx).Exec(rollBack).Error },
	} {
		err := s.do(t, func(tx *gorm.DB) error {
			must(t, add(tx))
			if fail(tx) == nil {
				t.Errorf("%s: the statement has not failed", name)
			}
			for _, write := range writes {
				if write(tx) == nil || write(prepared(tx)) == nil {
					t.Errorf("VIOLATION: %s: a statement ran after the rollback", name)
				}
			}
			return nil
		})
		if err == nil {
			t.Errorf("VIOLATION: %s: success was reported for work that was rolled back", name)
		}
		s.wantChanges(t, name, 0)
	}

	// The end of the context closes the transaction only in another goroutine.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	gormfence.Do(ctx, s.db, s.locks.Mutex("stock"), func(_ context.Context, tx *gorm.DB) error {
		pool := tx.Statement.ConnPool
		tx.Exec(rollBack)
		cancel()
		_, err := pool.ExecContext(context.Background(), "UPDATE stocks SET n = 1")
		return err
	})
	s.wantChanges(t, "after the end of the context", 0)
}

func testImplicitCommit(t *testing.T, s shop) {
	err := s.do(t, func(tx *gorm.DB) error { return cmp.Or(tx.Exec("TRUNCATE orders").Error, add(tx)) })
	if !errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("%sgot %v, want ErrUnknown", testkit.ViolationIf(err == nil), err)
	}
}

func testKilledServer(t *testing.T, s shop) {
	err := s.do(t, func(tx *gorm.DB) error {
		must(t, add(tx))
		s.Restart()
		for range 3 { // database/sql would repeat a statement of the pool on a new connection.
			if add(tx) == nil || add(prepared(tx)) == nil {
				t.Error("VIOLATION: a statement ran after the server was killed")
			}
		}
		return add(tx)
	})
	if err == nil || errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("%sgot %v, want a definite failure", testkit.ViolationIf(err == nil), err)
	}
	s.wantChanges(t, "after the restart", 0)

	must(t, s.do(t, add))
	s.wantChanges(t, "after the next call", 1)
}
