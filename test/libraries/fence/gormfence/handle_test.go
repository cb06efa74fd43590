package gormfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"weak"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// writes make one change each.
var writes = map[string]func(tx *gorm.DB) error{
	"Update": add,
	"Create": func(tx *gorm.DB) error { return tx.Create(&Order{}).Error },
	"Exec":   func(tx *gorm.DB) error { return tx.Exec("UPDATE stocks SET n = n + ? WHERE id = 1", 1).Error },
	"Save": func(tx *gorm.DB) error {
		var stock Stock
		if err := tx.Clauses(clause.Locking{Strength: "UPDATE"}).First(&stock, 2).Error; err != nil {
			return err
		}
		stock.N++
		return tx.Save(&stock).Error
	},
	"generics": func(tx *gorm.DB) error { return gorm.G[Order](tx).Create(context.Background(), &Order{}) },
	"batches and Delete": func(tx *gorm.DB) error {
		orders := make([]Order, 3)
		if err := tx.CreateInBatches(&orders, 1).Error; err != nil {
			return err
		}
		return tx.Delete(orders[1:]).Error
	},
	"association":      func(tx *gorm.DB) error { return tx.Create(&Stock{ID: newID(), Orders: []Order{{}}}).Error },
	"association mode": func(tx *gorm.DB) error { return tx.Model(&Stock{ID: 1}).Association("Orders").Append(&Order{}) },
	"ConnPool": func(tx *gorm.DB) error {
		_, err := tx.ConnPool.ExecContext(context.Background(), "UPDATE stocks SET n = n + 1 WHERE id = 1")
		return err
	},
}

var lastID = 4

func newID() int {
	lastID++
	return lastID
}

// reads return N of the stock 3.
var reads = map[string]func(tx *gorm.DB) (int, error){
	"First": func(tx *gorm.DB) (int, error) {
		var stock Stock
		err := tx.Preload("Orders").First(&stock, 3).Error
		return stock.N, err
	},
	"Raw": func(tx *gorm.DB) (n int, err error) {
		err = tx.Raw("SELECT n FROM stocks WHERE id = 3").Scan(&n).Error
		return n, err
	},
	"Row": func(tx *gorm.DB) (n int, err error) {
		err = tx.Table("stocks").Select("n").Where("id = 3").Row().Scan(&n)
		return n, err
	},
}

// route calls f with a handle that it derives from tx.
type route func(tx *gorm.DB, f func(*gorm.DB) error) error

func session(config gorm.Session) route {
	return func(tx *gorm.DB, f func(*gorm.DB) error) error { return f(tx.Session(&config)) }
}

// inHook leaves no change of its own.
func inHook(tx *gorm.DB, f func(*gorm.DB) error) error {
	order := Order{Hook: f}
	if err := tx.Create(&order).Error; err != nil {
		return err
	}
	return tx.Delete(&order).Error
}

var routes = map[string]route{
	"handle":      func(tx *gorm.DB, f func(*gorm.DB) error) error { return f(tx) },
	"NewDB":       session(gorm.Session{NewDB: true}),
	"WithContext": session(gorm.Session{Context: context.Background()}),
	"PrepareStmt": session(gorm.Session{PrepareStmt: true}),
	"Transaction": func(tx *gorm.DB, f func(*gorm.DB) error) error { return tx.Transaction(f) },
	"prepared Transaction": func(tx *gorm.DB, f func(*gorm.DB) error) error {
		return prepared(tx).Transaction(f)
	},
	"DisableNestedTransaction": func(tx *gorm.DB, f func(*gorm.DB) error) error {
		return tx.Session(&gorm.Session{DisableNestedTransaction: true}).Transaction(f)
	},
	"hook": inHook,
	"session of a hook": func(tx *gorm.DB, f func(*gorm.DB) error) error {
		return inHook(tx, func(tx *gorm.DB) error { return tx.Session(&gorm.Session{NewDB: true}).Transaction(f) })
	},
}

func testStatementsStay(t *testing.T, s shop) { s.checkRoutes(t, routes) }

func testOneConnection(t *testing.T, s shop) {
	s.pool.SetMaxOpenConns(1)
	s.checkRoutes(t, routes)
}

// checkRoutes shows that writes are rolled back and committed with the transaction, and that reads see its work.
func (s shop) checkRoutes(t *testing.T, routes map[string]route) {
	changes := 0
	for routeName, route := range routes {
		for name, write := range writes {
			name = routeName + ", " + name
			if err := s.do(t, func(tx *gorm.DB) error { return cmp.Or(route(tx, write), errDeclined) }); err != errDeclined {
				t.Fatalf("%s: got %v, want the function's error", name, err)
			}
			s.wantChanges(t, name+": after a rollback", changes)

			must(t, s.do(t, func(tx *gorm.DB) error { return route(tx, write) }))
			changes++
			s.wantChanges(t, name+": after a commit", changes)
		}

		for name, read := range reads {
			var n int
			err := s.do(t, func(tx *gorm.DB) error {
				return cmp.Or(addTo(tx, 3), route(tx, func(tx *gorm.DB) (err error) {
					n, err = read(tx)
					return err
				}), errDeclined)
			})
			if err != errDeclined || n != 1 {
				t.Errorf("%s%s, %s: read %d with %v, want the transaction's own write",
					testkit.ViolationIf(err == errDeclined), routeName, name, n, err)
			}
		}
	}
}

func testNestedFailure(t *testing.T, s shop) {
	declined := func(tx *gorm.DB) error { return cmp.Or(add(tx), errDeclined) }
	duplicate := func(tx *gorm.DB) error { return cmp.Or(add(tx), tx.Create(&Stock{ID: 1}).Error) }
	changes := 0
	for _, c := range []struct {
		name   string
		config gorm.Session
		nested func(*gorm.DB) error
		kept   int
	}{
		{"own error", gorm.Session{}, declined, 0},
		{"database's error", gorm.Session{}, duplicate, 0},
		{"prepared", gorm.Session{PrepareStmt: true}, duplicate, 0},
		{"no savepoint", gorm.Session{DisableNestedTransaction: true}, declined, 1},
	} {
		must(t, s.do(t, func(tx *gorm.DB) error {
			must(t, add(tx))
			if tx.Session(&c.config).Transaction(c.nested) == nil {
				t.Errorf("%s: the nested transaction has not failed", c.name)
			}
			return add(tx)
		}))
		changes += 2 + c.kept
		s.wantChanges(t, c.name, changes)
	}
}

func testEndingIsRefused(t *testing.T, s shop) {
	for name, c := range map[string]struct {
		call   func(*gorm.DB) error
		advice string
	}{
		"Commit":              {func(tx *gorm.DB) error { return tx.Commit().Error }, "return nil"},
		"Rollback":            {func(tx *gorm.DB) error { return tx.Rollback().Error }, "return nil"},
		"ignored Commit":      {func(tx *gorm.DB) error { tx.Commit(); return nil }, "return nil"},
		"ignored Rollback":    {func(tx *gorm.DB) error { tx.Rollback(); return nil }, "return nil"},
		"prepared Commit":     {func(tx *gorm.DB) error { prepared(tx).Commit(); return add(tx) }, "return nil"},
		"COMMIT":              {func(tx *gorm.DB) error { tx.Exec("COMMIT"); return add(tx) }, "return nil"},
		"ROLLBACK as a query": {func(tx *gorm.DB) error { tx.Raw(" rollback work;").Scan(new(int)); return add(tx) }, "return nil"},
		"END as a row":        {func(tx *gorm.DB) error { tx.Raw("END").Row().Scan(); return add(tx) }, "return nil"},
		"prepared ABORT":      {func(tx *gorm.DB) error { prepared(tx).Exec("ABORT"); return add(tx) }, "return nil"},
		"Begin":               {func(tx *gorm.DB) error { return add(tx.Begin()) }, "call Transaction"},
		"prepared Begin":      {func(tx *gorm.DB) error { return add(prepared(tx).Begin()) }, "call Transaction"},
		"Begin, unchecked":    {func(tx *gorm.DB) error { own := tx.Begin(); add(own); own.Commit(); return nil }, "return nil"},
		"Connection":          {func(tx *gorm.DB) error { return tx.Connection(add) }, "function's *gorm.DB"},
		"Connection's hook":   {func(tx *gorm.DB) error { return inHook(tx, dbOf) }, "function's *gorm.DB"},
		"DB":                  {dbOf, "function's *gorm.DB"},
	} {
		err := s.do(t, func(tx *gorm.DB) error { return cmp.Or(add(tx), c.call(tx)) })
		testkit.WantClass(t, name, err, pawl.ErrInvalid, c.advice)
		if errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("%s: got %v, want a definite failure", name, err)
		}
		s.wantChanges(t, "after "+name, 0)
	}

	if err := s.do(t, func(tx *gorm.DB) error { add(tx); tx.Rollback(); return errDeclined }); err != errDeclined {
		t.Errorf("Rollback and an error: got %v, want that error", err)
	}
	s.wantChanges(t, "after Rollback and an error", 0)
}

func dbOf(tx *gorm.DB) error {
	_, err := tx.DB()
	return err
}

func testKeptHandle(t *testing.T, s shop) {
	var kept *gorm.DB
	must(t, s.do(t, func(tx *gorm.DB) error {
		kept = tx
		return nil
	}))

	for _, tx := range []*gorm.DB{kept, kept.WithContext(t.Context()), kept.Session(&gorm.Session{NewDB: true})} {
		for name, write := range writes {
			testkit.WantClass(t, name, write(tx), pawl.ErrInvalid, "has returned")
		}
		for name, read := range reads {
			_, err := read(tx)
			testkit.WantClass(t, name, err, pawl.ErrInvalid, "has returned")
		}
		testkit.WantClass(t, "Connection", tx.Connection(add), pawl.ErrInvalid)
	}
	if err := add(prepared(kept.WithContext(t.Context()))); !errors.Is(err, sql.ErrTxDone) {
		t.Errorf("a prepared statement: got %v, want ErrTxDone", err)
	}
	s.wantChanges(t, "after the call", 0)
}

// The handle has the conditions that db.Transaction would give it, in each of its statements and in each call.
func testConditions(t *testing.T, s shop) {
	count := func(tx *gorm.DB) (n int64) {
		must(t, tx.Model(&Stock{}).Where("n = 0").Count(&n).Error)
		return n
	}
	tenant := func() *gorm.DB { return s.db.Where("id > 1") }
	for name, c := range map[string]struct {
		db   *gorm.DB
		want int64
	}{
		"chain":   {tenant(), 3},
		"session": {tenant().Session(&gorm.Session{}), 3},
		"scope":   {s.db.Scopes(func(db *gorm.DB) *gorm.DB { return db.Where("id > 1") }), 3},
		"NewDB":   {tenant().Session(&gorm.Session{NewDB: true}), 4},
	} {
		scoped := s
		scoped.db = c.db
		for range 2 {
			must(t, scoped.do(t, func(tx *gorm.DB) error {
				must(t, tx.First(&Stock{}, 4).Error) // Its condition does not stay.
				if got := count(tx); got != c.want {
					t.Errorf("%s: the handle sees %d rows, want %d", name, got, c.want)
				}
				return nil
			}))
		}
		if got := count(c.db); got != c.want {
			t.Errorf("%s: afterwards db sees %d rows, want %d", name, got, c.want)
		}
	}
}

func testOuterIsUnchanged(t *testing.T, s shop) {
	must(t, gormfence.Do(t.Context(), s.db, s.locks.Mutex("stock"), func(ctx context.Context, tx *gorm.DB) error {
		if tx.Statement.Context != ctx {
			t.Error("the handle does not have the function's context")
		}
		return add(prepared(tx))
	}))

	must(t, add(s.db))
	must(t, add(prepared(s.db)))
	must(t, s.db.Transaction(func(tx *gorm.DB) error {
		if pool, err := prepared(tx).DB(); pool != s.pool {
			return fmt.Errorf("DB of the application's own transaction: got %p, %v, want its pool", pool, err)
		}
		return add(prepared(tx))
	}))
	s.wantChanges(t, "after the application's own statements", 4)
}

// These are the limits that the package's comment states.
func testOuterIsNotFenced(t *testing.T, s shop) {
	err := gormfence.Do(t.Context(), s.db, s.locks.Mutex("stock"), func(ctx context.Context, tx *gorm.DB) error {
		return cmp.Or(add(s.db.WithContext(ctx)), prepared(tx).Connection(add), errDeclined)
	})
	if n := s.number(t, "SELECT SUM(n) FROM stocks"); err != errDeclined || n != 2 {
		t.Errorf("got %v and %d changes, want both outside the transaction: correct the documentation", err, n)
	}
}

func testNoLeak(t *testing.T, s shop) {
	s.pool.SetMaxOpenConns(1)
	var last weak.Pointer[gorm.Config]
	calls := func(n int) {
		for range n {
			must(t, s.do(t, func(tx *gorm.DB) error {
				last = weak.Make(tx.Config)
				return cmp.Or(tx.Transaction(add), prepared(tx).Transaction(add))
			}))
		}
	}
	counts := func() (statements, cached int) {
		if s.dialect == fence.MySQL {
			must(t, s.pool.QueryRow("SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'").Scan(new(string), &statements))
		}
		if s.dialect == fence.PostgreSQL {
			statements = s.number(t, "SELECT COUNT(*) FROM pg_prepared_statements")
		}
		return statements, len(prepared(s.db).ConnPool.(*gorm.PreparedStmtDB).Stmts.Keys())
	}

	calls(2)
	statements, cached := counts()
	goroutines := runtime.NumGoroutine()
	calls(100)

	if gotStatements, gotCached := counts(); gotStatements > statements || gotCached > cached {
		t.Errorf("the server's statements went from %d to %d, and GORM's from %d to %d", statements, gotStatements, cached, gotCached)
	}
	testkit.Eventually(t, "the goroutines end, and the handle is collected", func() bool {
		runtime.GC()
		return runtime.NumGoroutine() <= goroutines && last.Value() == nil
	})
}
