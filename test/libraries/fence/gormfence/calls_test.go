package gormfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
)

type work = func(context.Context, *gorm.DB) (int, error)

// onceCalls are the functions that record a result. Each has a key of its own.
func (s shop) onceCalls(ctx context.Context) map[string]func(*gorm.DB, work) (int, error) {
	return map[string]func(*gorm.DB, work) (int, error){
		"OnceInTx": func(db *gorm.DB, fn work) (int, error) {
			return gormfence.OnceInTx(ctx, s.locks, db, record.Table{}, "a", time.Hour, fn)
		},
		"OnceFenced": func(db *gorm.DB, fn work) (int, error) {
			return gormfence.OnceFenced(ctx, db, s.locks.Mutex("stock"), "b", time.Hour, fn)
		},
	}
}

func createOrder(_ context.Context, tx *gorm.DB) (int, error) {
	var order Order
	err := tx.Create(&order).Error
	return order.ID, err
}

func testOnce(t *testing.T, s shop) {
	s.pool.SetMaxOpenConns(1)
	changes := 0
	for name, once := range s.onceCalls(t.Context()) {
		_, err := once(s.db, func(_ context.Context, tx *gorm.DB) (int, error) { return 0, cmp.Or(add(tx), errDeclined) })
		if !errors.Is(err, errDeclined) {
			t.Errorf("%s: got %v, want the function's error", name, err)
		}
		_, err = once(s.db, func(_ context.Context, tx *gorm.DB) (int, error) { add(tx); tx.Rollback(); return 0, nil })
		testkit.WantClass(t, name+" with Rollback", err, pawl.ErrInvalid)
		s.wantChanges(t, name+": after failures", changes)

		first, err := once(s.db, createOrder)
		must(t, err)
		if again, err := once(s.db, createOrder); again != first || first == 0 || err != nil {
			t.Errorf("%s%s: got the order %d, and then %d, %v", testkit.ViolationIf(err == nil), name, first, again, err)
		}
		changes++
		s.wantChanges(t, name+": after two calls", changes)
	}
	if n := s.number(t, "SELECT COUNT(*) FROM pawl_fence"); n != 1 {
		t.Errorf("VIOLATION: OnceFenced has left %d claims, want 1", n)
	}
}

func testOtherTables(t *testing.T, s shop) {
	ctx, marks, records := t.Context(), fence.Table{Name: "marks"}, record.Table{Name: "records"}
	both := pawl.All(s.locks.Mutex("a"), s.locks.Mutex("b"))
	must(t, gormfence.DoIn(ctx, s.db, marks, both, func(_ context.Context, tx *gorm.DB) error { return add(tx) }))
	_, err := gormfence.OnceInTx(ctx, nil, s.db, records, "first", time.Hour, createOrder)
	must(t, err)
	_, err = gormfence.OnceFencedIn(ctx, s.db, records, marks, s.locks.Mutex("c"), "second", time.Hour, createOrder)
	must(t, err)

	s.wantChanges(t, "after three calls", 3)
	if m, r := s.number(t, "SELECT COUNT(*) FROM marks"), s.number(t, "SELECT COUNT(*) FROM records"); m != 3 || r != 2 {
		t.Errorf("got %d marks and %d records, want 3 and 2", m, r)
	}
	if s.db.Migrator().HasTable("pawl_fence") || s.db.Migrator().HasTable("pawl_once") {
		t.Error("a default table was created")
	}
}

// This is what the error for a db that is a transaction advises.
func testOwnTransaction(t *testing.T, s shop) {
	ctx, marks := t.Context(), fence.Table{Dialect: s.dialect}
	own := func(lease fence.Lease) error {
		return s.db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := marks.ClaimIn(ctx, sqltx.StdConn(tx.Statement.ConnPool), lease.Name(), lease, false); err != nil {
				return err
			}
			return add(tx)
		})
	}
	must(t, s.do(t, add)) // creates the table

	lease, err := s.locks.Mutex("stock").Lock(ctx)
	must(t, err)
	must(t, own(lease))
	paused := guardtest.Freeze(lease)
	must(t, lease.Unlock())

	must(t, s.do(t, add))
	if err := own(paused); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sa paused holder: got %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
	s.wantChanges(t, "after a paused holder", 3)
}

// wrappedPool is a pool that has to see each statement, such as one that rewrites them.
type wrappedPool struct{ *sql.DB }

func (w wrappedPool) GetDBConn() (*sql.DB, error) { return w.DB, nil }

func TestBadArguments(t *testing.T) {
	server := sqliteServer(t, mattn)
	s := server.open(t, server.dsn, gorm.Config{})
	s.backend.Break(errors.New("a lock was requested"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	calls := s.onceCalls(ctx)
	calls["Do"] = func(db *gorm.DB, fn work) (int, error) {
		if fn == nil {
			return 0, gormfence.Do(ctx, db, s.locks.Mutex("stock"), nil)
		}
		return 0, gormfence.Do(ctx, db, s.locks.Mutex("stock"), func(_ context.Context, tx *gorm.DB) error { return add(tx) })
	}
	refused := func(what string, db *gorm.DB, fn work, cause string) {
		t.Helper()
		for name, call := range calls {
			_, err := call(db, fn)
			testkit.WantClass(t, name+" with "+what, err, pawl.ErrInvalid, cause)
		}
	}

	refused("no function", s.db, nil, "no function")
	refused("nil", nil, createOrder, "no database")
	refused("a zero db", &gorm.DB{}, createOrder, "no database")
	refused("a db without a statement", &gorm.DB{Config: s.db.Config}, createOrder, "no database")
	refused("an error", s.db.First(&Stock{}, 99), createOrder, "record not found")
	refused("a dry run", s.db.Session(&gorm.Session{DryRun: true}), createOrder, "DryRun")
	for _, db := range []*gorm.DB{s.db, prepared(s.db)} {
		must(t, db.Transaction(func(tx *gorm.DB) error {
			refused("a transaction", tx, createOrder, "already a transaction")
			return nil
		}))
	}
	must(t, s.db.Connection(func(conn *gorm.DB) error {
		refused("a connection", conn, createOrder, "*sql.Conn")
		return nil
	}))
	wrapped, err := gorm.Open(s.dialector(wrappedPool{s.pool}), &gorm.Config{PrepareStmt: true})
	must(t, err)
	refused("a wrapped pool", wrapped, createOrder, "wrappedPool")

	for name, lock := range map[string]fence.Lock{"no lock": nil, "a semaphore": pawl.All(s.locks.Semaphore("s", 2))} {
		testkit.WantClass(t, "Do with "+name, gormfence.Do(ctx, s.db, lock, func(context.Context, *gorm.DB) error { return nil }),
			pawl.ErrInvalid)
		_, err := gormfence.OnceFenced(ctx, s.db, lock, "key", time.Hour, createOrder)
		testkit.WantClass(t, "OnceFenced with "+name, err, pawl.ErrInvalid)
	}

	s.backend.Break(nil)
	must(t, s.do(t, func(tx *gorm.DB) error {
		refused("the function's own handle", tx, createOrder, "already a transaction")
		return nil
	}))
	s.wantChanges(t, "after the refusals", 0)
}
