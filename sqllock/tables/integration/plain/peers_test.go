package plain_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// peer is a program that locks as the pattern has it: by its own statements and value.
type peer struct {
	db         *sql.DB
	table, now string
	later      func(ms int) string
	value      string
}

func newPeer(db rowtest.Database, pool *sql.DB, table string, utc bool) peer {
	s := peer{db: pool, table: table, value: "worker"}
	switch {
	case db.Dialect == sqltx.MySQL && utc:
		s.now = "UTC_TIMESTAMP(6)"
	case db.Dialect == sqltx.MySQL:
		s.now = "NOW(6)"
	case utc:
		s.now = "(now() AT TIME ZONE 'UTC')"
	default:
		s.now = "LOCALTIMESTAMP"
	}
	s.later = func(ms int) string {
		if db.Dialect == sqltx.MySQL {
			return fmt.Sprintf("%s + INTERVAL %d MICROSECOND", s.now, ms*1000)
		}
		return fmt.Sprintf("%s + interval '%d milliseconds'", s.now, ms)
	}
	return s
}

func (s peer) exec(format string, args ...any) bool {
	r, err := s.db.Exec(fmt.Sprintf(format, args...))
	if err != nil {
		return false // a duplicate key
	}
	n, _ := r.RowsAffected()
	return n > 0
}

func (s peer) lock(key string, ms int) bool {
	return s.exec("INSERT INTO %s (lock_key, lock_value, expire_time) VALUES ('%s', '%s', %s)", s.table, key, s.value,
		s.later(ms)) ||
		s.exec("UPDATE %s SET lock_value = '%s', expire_time = %s WHERE lock_key = '%s' AND expire_time < %s", s.table,
			s.value, s.later(ms), key, s.now)
}

func (s peer) unlock(key string) bool {
	return s.exec("DELETE FROM %s WHERE lock_key = '%s' AND lock_value = '%s'", s.table, key, s.value)
}

// zoned is a pool whose sessions are in a zone of their own.
func zoned(t *testing.T, db rowtest.Database, serializable bool) *sql.DB {
	t.Helper()
	dsn := db.Server.DSN + "&timezone=Asia%2FTokyo"
	if db.Dialect == sqltx.MySQL {
		dsn = db.Server.DSN + "?time_zone=%27%2B09:00%27"
	}
	switch {
	case serializable && db.Dialect == sqltx.MySQL:
		variable := "tx_isolation"
		if sqltest.UsesMySQL() {
			variable = "transaction_isolation"
		}
		dsn += "&" + variable + "=%27SERIALIZABLE%27"
	case serializable:
		// as behind a pooler
		dsn += "&default_transaction_isolation=serializable&default_query_exec_mode=simple_protocol"
	}
	pool, err := sql.Open(db.Server.Driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	return pool
}

func testOtherProgramsAreExcluded(t *testing.T, db rowtest.Database, utc bool) {
	opts := tables.Plain{Table: fmt.Sprintf("peers_%v", utc), UTC: utc}
	db.Create(t, opts)
	theirs, pool := zoned(t, db, false), zoned(t, db, true)
	if utc {
		pool = db.DB // the zone does not matter
	}
	d := tables.New(pool, db.Dialect, opts)
	defer d.Close()
	locks := pawl.New(d)
	defer locks.Close()
	s := newPeer(db, theirs, opts.Table, utc)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	lease, err := locks.Mutex("job").TryLock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if s.lock("job", 60_000) || s.unlock("job") {
		t.Error("VIOLATION: a peer acquired or released a lock that pawl holds")
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	if n := db.Count(t, "SELECT COUNT(*) FROM "+opts.Table); n != 0 {
		t.Errorf("%d rows are left", n)
	}
	if !s.lock("job", 60_000) {
		t.Error("a peer could not acquire a free lock")
	}
	var held *pawl.HeldError
	if _, err := locks.Mutex("job").TryLock(ctx); !errors.As(err, &held) || held.Holder.Label != "worker" ||
		held.Remaining < 20*time.Second || held.Remaining > time.Minute {
		t.Errorf("VIOLATION: what a peer holds: %v, %+v", err, held)
	}
	got := make(chan error, 1)
	go func() {
		var err error
		lease, err = locks.With(pawl.Options{TTL: 3 * time.Second}).Mutex("job").Lock(ctx)
		got <- err
	}()
	select {
	case err := <-got:
		t.Errorf("%spawl did not wait: %v", testkit.ViolationIf(err == nil), err)
	case <-time.After(300 * time.Millisecond):
	}
	if !s.unlock("job") {
		t.Error("VIOLATION: the peer lost what it held")
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	// Who deletes by the key alone ends pawl's hold, which reports the loss.
	s.exec("DELETE FROM %s WHERE lock_key = 'job'", opts.Table)
	select {
	case <-lease.Done():
	case <-time.After(20 * time.Second):
		t.Error("the loss was not noticed")
	}
	lease.Unlock()

	// Each takes over what has run out, and a minimum hold keeps peers out.
	if !s.lock("short", 50) {
		t.Error("a peer could not acquire a free lock")
	}
	if lease, err = locks.Mutex("short").Lock(ctx); err != nil {
		t.Fatal(err)
	}
	if s.unlock("short") {
		t.Error("VIOLATION: a peer whose hold had expired released pawl's")
	}
	if err := lease.Unlock(); err != nil {
		t.Error(err)
	}
	if err := locks.With(pawl.Options{MinHold: time.Hour}).Mutex("kept").TryDo(ctx, func(context.Context) error {
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if s.lock("kept", 60_000) {
		t.Error("VIOLATION: a peer acquired during pawl's minimum hold")
	}
	db.Exec(t, strings.ReplaceAll("UPDATE "+opts.Table+" SET expire_time = NOW WHERE lock_key = 'kept'", "NOW",
		"'2001-01-01 00:00:00'"))
	if !s.lock("kept", 60_000) {
		t.Error("a peer could not acquire an expired lock")
	}

	// Everybody at once: nobody meets anybody.
	var inside, met, pawls, others atomic.Int64
	work := func() {
		if inside.Add(1) != 1 {
			met.Add(1)
		}
		time.Sleep(time.Millisecond)
		inside.Add(-1)
	}
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			own := pawl.New(tables.New(pool, db.Dialect, opts))
			for range 20 {
				if err := own.Mutex("crowd").Do(ctx,
					func(context.Context) error { work(); pawls.Add(1); return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	done := make(chan struct{})
	for i := range 2 {
		s := s
		s.value = fmt.Sprint("worker ", i)
		wg.Go(func() {
			for others.Load() < 1000 {
				select {
				case <-done:
					return
				default:
				}
				if s.lock("crowd", 60_000) {
					work()
					others.Add(1)
					if !s.unlock("crowd") {
						t.Error("VIOLATION: a peer's row was taken from it")
					}
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	for pawls.Load() < 60 && !t.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	close(done)
	wg.Wait()
	if met.Load() > 0 {
		t.Errorf("VIOLATION: two holders overlapped %d times", met.Load())
	}
	t.Logf("pawl had the lock %d times, the peers %d", pawls.Load(), others.Load())
}
