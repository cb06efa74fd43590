package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// foreignLock has the method of a lock, but no Client has made it.
type foreignLock struct{}

func (foreignLock) Do(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }

// lostResult is a type of which JSON keeps nothing.
type lostResult struct{ Amount struct{ cents int } }

// untouched returns a client whose backend must get no request.
func untouched(t *testing.T) *pawl.Client {
	locks := pawl.New(testkit.WithFault(memlock.New(), func(ctx context.Context, call testkit.Call) error {
		t.Errorf("the backend has got the request %s", call.Method)
		return call.Send(ctx)
	}))
	t.Cleanup(func() { locks.Close() })
	return locks
}

func returnOne(context.Context, *sql.Tx) (int, error) { return 1, nil }

func errorOf[T any](_ T, err error) error { return err }

func TestBadLockIsRefusedBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	d := openSQLite(t, immediate())
	locks, other := untouched(t), untouched(t)
	good := locks.Mutex("a")

	for _, c := range []struct {
		lock  fence.Lock
		cause string
	}{
		{nil, "without a lock"},
		{(*pawl.Mutex)(nil), "made by a Client"},
		{(*pawl.RWMutex)(nil), "made by a Client"},
		{new(pawl.Mutex), "made by a Client"},
		{(*pawl.Multi)(nil), "no locks"},
		{pawl.All(), "no locks"},
		{pawl.All(good, nil), "lock 1 is nil"},
		{pawl.All(good, (*pawl.Mutex)(nil)), "lock 1 is nil"},
		{foreignLock{}, "foreignLock is no lock"},
		{locks.Mutex(""), "empty lock name"},
		{locks.With(pawl.Options{TTL: -1}).Mutex("a"), "TTL"},
		{locks.Mutex(strings.Repeat("a", 1025)), "1024"},
		{pawl.All(good, locks.Mutex("b\xff")), "UTF-8"},
		{locks.Semaphore("b", 1), "a semaphore are not ordered"},
		{pawl.All(good, locks.Semaphore("b", 3)), "a semaphore are not ordered"},
		{locks.RWMutex("b").RLocker(), "ClaimShared"},
		{pawl.All(good, locks.RWMutex("b").RLocker()), "a read lock are not ordered"},
		{pawl.All(good, other.Mutex("a")), "one name in two backends"},
	} {
		testkit.WantClass(t, "Do", fence.Do(t.Context(), d.DB, c.lock, noWork), pawl.ErrInvalid, c.cause)
		_, err := record.OnceFenced(t.Context(), d.DB, c.lock, "key", time.Hour, returnOne)
		testkit.WantClass(t, "OnceFenced", err, pawl.ErrInvalid, c.cause)
	}

	err := fence.Do(t.Context(), d.DB, pawl.All(good, locks.RWMutex("a")), noWork)
	if !errors.Is(err, pawl.ErrMismatch) {
		t.Errorf("two kinds of lock with one name: got %v, want ErrMismatch", err)
	}
}

// Another lease holds each lock, so a refusal that came after the wait would be ErrHeld.
func TestBackendWithoutTokensIsRefusedBeforeTheWait(t *testing.T) {
	t.Parallel()
	newRedis := func() *redis.Client {
		client := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr})
		t.Cleanup(func() { client.Close() })
		return client
	}
	d, client := openSQLite(t, immediate()), newRedis()

	quorum := func(o redlock.Options, member func() driver.Driver) driver.Driver {
		o.Durable = true
		return redlock.New([]driver.Driver{member(), member(), member()}, &o)
	}
	inMemory := func() driver.Driver { return memlock.New() }
	table := func(layout tables.Plain) driver.Driver {
		backend := tables.New(d.DB, sqltx.SQLite, layout)
		must(t, backend.CreateSchema(t.Context()))
		return backend
	}

	for name, backend := range map[string]driver.Driver{
		"plain keys":           goredis.NewPlain(client, nil),
		"fenced plain keys":    goredis.NewPlain(client, &goredis.PlainOptions{Fenced: true}),
		"Redisson's keys":      goredis.NewRedisson(client, nil),
		"shared table":         table(tables.Plain{}),
		"table with tokens":    table(tables.Plain{Tokens: "tokens"}),
		"quorum":               quorum(redlock.Options{}, inMemory),
		"quorum, WithoutToken": quorum(redlock.Options{WithoutToken: true}, inMemory),
		"quorum of plain keys": quorum(redlock.Options{}, func() driver.Driver { return goredis.NewPlain(newRedis(), nil) }),
	} {
		t.Run(name, func(t *testing.T) {
			locks := pawl.New(backend)
			defer locks.Close()
			held, err := locks.Mutex(name).Lock(t.Context())
			must(t, err)
			defer held.Unlock()

			err = fence.Do(t.Context(), d.DB, locks.With(pawl.Options{Wait: 10 * time.Millisecond}).Mutex(name), noWork)
			refused := errors.Is(err, fence.ErrNoToken) && errors.Is(err, pawl.ErrInvalid)
			if hasTokens := held.Token() > 0; refused == hasTokens {
				t.Errorf("with the token %d: got %v", held.Token(), err)
			}
		})
	}
}

func TestOtherBadArgumentsAreRefusedBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	ctx, d, locks := t.Context(), openSQLite(t, immediate()), untouched(t)
	lock, pool := locks.Mutex("a"), sqltx.Std(d.DB)
	loses := func(context.Context, *sql.Tx) (lostResult, error) { return lostResult{struct{ cents int }{1}}, nil }

	for cause, errs := range map[string][]error{
		"database": {
			fence.Do(ctx, nil, lock, noWork),
			fence.DoIn(ctx, sqltx.Std(nil), fence.Table{}, lock, noWork),
			pgxfence.Do(ctx, nil, lock, nil),
			errorOf(record.OnceInTx(ctx, locks, nil, record.Table{}, "key", time.Hour, returnOne)),
			errorOf(record.OnceFenced(ctx, nil, lock, "key", time.Hour, returnOne)),
		},
		"function": {
			fence.Do(ctx, d.DB, lock, nil),
			errorOf(record.OnceInTx[int](ctx, locks, d.DB, record.Table{}, "key", time.Hour, nil)),
			errorOf(record.OnceFenced[int](ctx, d.DB, lock, "key", time.Hour, nil)),
		},
		"table name": {
			fence.Table{Name: "a b"}.Do(ctx, d.DB, lock, noWork),
			errorOf(record.OnceInTx(ctx, locks, d.DB, record.Table{Name: "a b"}, "key", time.Hour, returnOne)),
			errorOf(record.OnceFencedIn(ctx, pool, record.Table{}, fence.Table{Name: "a b"}, lock, "key", time.Hour, returnOne)),
		},
		"Dialect": {
			fence.Table{Dialect: 9}.Do(ctx, d.DB, lock, noWork),
			errorOf(record.OnceInTx(ctx, locks, d.DB, record.Table{Dialect: 9}, "key", time.Hour, returnOne)),
		},
		"the key":    {errorOf(record.OnceFenced(ctx, d.DB, lock, "", time.Hour, returnOne))},
		"the window": {errorOf(record.OnceFenced(ctx, d.DB, lock, "key", 0, returnOne))},
		"JSON keeps nothing": {
			errorOf(record.OnceInTx(ctx, locks, d.DB, record.Table{}, "key", time.Hour, loses)),
			errorOf(record.OnceFenced(ctx, d.DB, lock, "key", time.Hour, loses)),
		},
	} {
		for _, err := range errs {
			testkit.WantClass(t, cause, err, pawl.ErrInvalid, cause)
		}
	}
}

func TestWhatTheDatabaseLacksIsRefusedBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		open    func(testing.TB) *database
		other   fence.Dialect
		has     sql.IsolationLevel
		missing sql.IsolationLevel
	}{
		"PostgreSQL": {openPostgres, fence.MySQL, sql.LevelSnapshot, sql.LevelLinearizable},
		"MariaDB":    {openMariaDB, fence.PostgreSQL, sql.LevelReadUncommitted, sql.LevelSnapshot},
	} {
		t.Run(name, func(t *testing.T) {
			d := c.open(t)
			err := fence.Table{Dialect: c.other}.Do(t.Context(), d.DB, untouched(t).Mutex("a"), noWork)
			testkit.WantClass(t, "another dialect", err, pawl.ErrInvalid, "the database is "+d.Dialect.String())

			_, err = record.OnceInTx(t.Context(), untouched(t), d.DB, record.Table{Isolation: c.missing}, "key", time.Hour, returnOne)
			testkit.WantClass(t, c.missing.String(), err, pawl.ErrInvalid, "Table.Isolation")
			must(t, errorOf(record.OnceInTx(t.Context(), nil, d.DB, record.Table{Isolation: c.has}, "key", time.Hour, returnOne)))
		})
	}

	t.Run("SQLite", func(t *testing.T) {
		table := record.Table{Isolation: sql.LevelLinearizable}
		must(t, errorOf(record.OnceInTx(t.Context(), nil, openSQLite(t, immediate()).DB, table, "key", time.Hour, returnOne)))
	})
}
