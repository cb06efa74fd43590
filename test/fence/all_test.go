package fence_test

// This file tests Do with several locks, and with the other types of lock.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

func TestDoWithAll(t *testing.T) {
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

			for _, lost := range []string{"payer", "payee"} {
				t.Run("ResumesBeforeItsClaims/"+lost, func(t *testing.T) { s.resumesBeforeItsClaims(t, lost) })
				t.Run("ResumesAfterItsRead/"+lost, func(t *testing.T) { s.resumesAfterItsRead(t, lost) })
				t.Run("NoticesTheLoss/"+lost, func(t *testing.T) { s.noticesTheLoss(t, lost) })
			}
			t.Run("ClaimsInTheOrderOfNames", s.claimsInTheOrderOfNames)
			t.Run("WriteLockIsFenced", s.writeLockIsFenced)
			t.Run("InsideOfItself", s.insideOfItself)
			if s.Dialect == fence.MySQL {
				t.Run("SecondClaimOvertakesTheSnapshot", s.secondClaimOvertakesTheSnapshot)
			}
			if s.Dialect == fence.PostgreSQL {
				t.Run("pgx", s.pgxClaimsEachName)
			}
		})
	}
}

// accounts opens the accounts payer, payee and third, with 10 each, and returns their names.
func (s manualShop) accounts(t *testing.T) map[string]string {
	names := map[string]string{}
	for _, role := range []string{"payer", "payee", "third"} {
		names[role] = role + " " + uniqueName()
		s.exec(t, "INSERT INTO stock VALUES (?, 10)", names[role])
	}
	return names
}

// move reads both accounts, calls meanwhile, and writes what it has computed from them.
func (s manualShop) move(ctx context.Context, db sqltx.DB[*sql.Tx], locks *pawl.Client, from, to string, meanwhile func(context.Context)) error {
	both := pawl.All(locks.Mutex(from), locks.Mutex(to))
	return fence.DoIn(ctx, db, fence.Table{}, both, func(ctx context.Context, tx *sql.Tx) error {
		payer, payerErr := s.left(ctx, tx, from)
		payee, payeeErr := s.left(ctx, tx, to)
		if err := errors.Join(payerErr, payeeErr); err != nil {
			return err
		}

		meanwhile(ctx)
		_, payerErr = tx.ExecContext(ctx, s.q("UPDATE stock SET n = ? WHERE item = ?"), payer-1, from)
		_, payeeErr = tx.ExecContext(ctx, s.q("UPDATE stock SET n = ? WHERE item = ?"), payee+1, to)
		return errors.Join(payerErr, payeeErr)
	})
}

// unaware returns the client of a process that is not told of a loss before its next renewal, like a paused one.
func (s manualShop) unaware(t *testing.T) *pawl.Client {
	locks := pawl.New(silentDriver{s.backend.Share()})
	t.Cleanup(func() { locks.Close() })
	return locks
}

type silentDriver struct{ driver.Driver }

func (d silentDriver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	r.Notify = func(driver.Signal) {}
	return d.Driver.Enter(ctx, r)
}

// takeOver ends the hold on an account, and lets another process move 1 to it from the third.
func (s manualShop) takeOver(t *testing.T, names map[string]string, lost string) error {
	s.backend.Expire(names[lost])
	return s.move(t.Context(), sqltx.Std(s.DB), s.process(t), names["third"], names[lost], func(context.Context) {})
}

func (s manualShop) wantBalances(t *testing.T, names map[string]string, want map[string]int) {
	t.Helper()
	for role, n := range want {
		s.wantStock(t, names[role], n)
	}
}

func (s manualShop) resumesBeforeItsClaims(t *testing.T, lost string) {
	names := s.accounts(t)
	paused := beforeBegin{sqltx.Std(s.DB), func() { must(t, s.takeOver(t, names, lost)) }}

	err := s.move(t.Context(), paused, s.unaware(t), names["payer"], names["payee"], func(context.Context) {})
	if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Resource != names[lost] {
		t.Errorf("%sgot %v, want a stale token for the %s", testkit.ViolationIf(err == nil), err, lost)
	}

	want := map[string]int{"payer": 10, "payee": 10, "third": 9}
	want[lost]++
	s.wantBalances(t, names, want)
}

// The next holder waits for the claims, so it reads what the paused one commits. The release then finds the loss.
func (s manualShop) resumesAfterItsRead(t *testing.T, lost string) {
	names := s.accounts(t)
	var next func() error
	must(t, s.move(t.Context(), sqltx.Std(s.DB), s.unaware(t), names["payer"], names["payee"], func(context.Context) {
		next = blocked(t, func() error { return s.takeOver(t, names, lost) })
	}))
	must(t, next())

	want := map[string]int{"payer": 9, "payee": 11, "third": 9}
	want[lost]++
	s.wantBalances(t, names, want)
}

func (s manualShop) noticesTheLoss(t *testing.T, lost string) {
	names := s.accounts(t)
	err := s.move(t.Context(), sqltx.Std(s.DB), s.process(t), names["payer"], names["payee"], func(ctx context.Context) {
		s.backend.Expire(names[lost])
		<-ctx.Done()
	})
	if loss, ok := errors.AsType[*pawl.LostError](err); !ok || loss.Name != names[lost] || errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("%sgot %v, want the loss of the %s", testkit.ViolationIf(err == nil), err, lost)
	}
	s.wantBalances(t, names, map[string]int{"payer": 10, "payee": 10})
}

// The lock order begins with the backend, so it is not the order of the claims.
func (s manualShop) claimsInTheOrderOfNames(t *testing.T) {
	first, second := pawl.New(namedDriver{memlock.New(), "1"}), pawl.New(namedDriver{memlock.New(), "2"})
	defer first.Close()
	defer second.Close()
	lock := pawl.All(second.FairMutex("order b"), first.Mutex("order c"), second.Mutex("order a"), first.Mutex("order c"))

	var claims []string
	pool := watchedPool{sqltx.Std(s.DB), func(query string, args []any) {
		for _, name := range []string{"order a", "order b", "order c"} {
			if strings.HasPrefix(query, "INSERT") && (slices.Contains(args, any(name)) || strings.Contains(query, fmt.Sprintf("%x", name))) {
				claims = append(claims, name)
			}
		}
	}}
	must(t, fence.DoIn(t.Context(), pool, fence.Table{}, lock, func(context.Context, *sql.Tx) error {
		if want := []string{"order a", "order b", "order c"}; !slices.Equal(claims, want) {
			t.Errorf("before the function, the claims were %q, want %q", claims, want)
		}
		return nil
	}))
}

type namedDriver struct {
	*memlock.Driver
	name string
}

func (d namedDriver) Store() string { return d.name }

// watchedPool calls a function before each statement that pawl executes in a transaction.
type watchedPool struct {
	sqltx.DB[*sql.Tx]
	watch func(query string, args []any)
}

func (p watchedPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, watchedTx{tx, p.watch}, err
}

type watchedTx struct {
	sqltx.Tx
	watch func(query string, args []any)
}

func (tx watchedTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	tx.watch(query, args)
	return tx.Tx.Exec(ctx, query, args...)
}

func (s manualShop) writeLockIsFenced(t *testing.T) {
	price := s.process(t).RWMutex("price")
	for _, lock := range []fence.Lock{price, pawl.All(price.RLocker(), price)} {
		must(t, price.RLocker().Do(t.Context(), func(ctx context.Context) error {
			return s.claimed(ctx, sql.LevelDefault, "price", pawl.FromContext(ctx, "price"), true, func(*sql.Tx) error { return nil })
		}))
		must(t, fence.Do(t.Context(), s.DB, lock, noWork))
	}

	s.overtake(t, "price")
	if err := fence.Do(t.Context(), s.DB, price, noWork); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sgot %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
}

func (s manualShop) insideOfItself(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	locks := s.process(t).With(pawl.Options{NoReentry: true})
	outer, inner := pawl.All(locks.Mutex("self a"), locks.Mutex("self c")), pawl.All(locks.Mutex("self b"), locks.Mutex("self c"))

	err := fence.Do(ctx, s.DB, outer, func(ctx context.Context, _ *sql.Tx) error { return fence.Do(ctx, s.DB, inner, noWork) })
	testkit.WantClass(t, "the inner call", err, pawl.ErrInvalid, `"self c"`, "its own function")
}

// Where a claim reads, the first one takes the snapshot. An earlier holder of the second lock may still commit after that.
func (s manualShop) secondClaimOvertakesTheSnapshot(t *testing.T) {
	names := s.accounts(t) // The payee sorts first.
	db, err := sql.Open("mysql", s.server.DSN)
	must(t, err)
	defer db.Close()

	deposit := sync.OnceFunc(func() {
		must(t, s.claimed(t.Context(), sql.LevelDefault, names["payer"], hold("earlier", 1), false, func(tx *sql.Tx) error {
			return s.add(t.Context(), tx, names["payer"], 100)
		}))
	})
	pool := watchedPool{withoutInnoDB{sqltx.Std(db)}, func(query string, _ []any) {
		if strings.Contains(query, fmt.Sprintf("%x", names["payer"])) {
			deposit()
		}
	}}

	must(t, s.move(t.Context(), pool, s.process(t), names["payer"], names["payee"], func(context.Context) {}))
	s.wantBalances(t, names, map[string]int{"payer": 109, "payee": 11})
}

// withoutInnoDB is a pool whose server shows no counter of InnoDB, so that each claim checks its snapshot.
type withoutInnoDB struct{ sqltx.DB[*sql.Tx] }

func (p withoutInnoDB) Row(ctx context.Context, query string, args []any, into ...any) error {
	if strings.Contains(query, "Innodb_") {
		return sql.ErrNoRows
	}
	return p.DB.Row(ctx, query, args, into...)
}

func (s manualShop) pgxClaimsEachName(t *testing.T) {
	pool, err := pgxpool.New(t.Context(), s.server.DSN)
	must(t, err)
	defer pool.Close()
	locks := s.process(t)
	both := pawl.All(locks.Mutex("pgx a"), locks.RWMutex("pgx b"))
	nothing := func(context.Context, pgx.Tx) error { return nil }

	must(t, pgxfence.Do(t.Context(), pool, both, nothing))
	s.overtake(t, "pgx b")
	if err := pgxfence.Do(t.Context(), pool, both, nothing); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sgot %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
}
