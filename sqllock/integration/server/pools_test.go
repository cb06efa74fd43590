package server_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/pooltest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func (s product) on(t testing.TB, db *sql.DB, opts *sqllock.Options) *sqllock.Driver {
	t.Helper()
	o := sqllock.Options{}
	if opts != nil {
		o = *opts
	}
	o.Table = cmp.Or(o.Table, s.table)
	d := sqllock.New(db, s.dialect, &o)
	t.Cleanup(func() { d.Close() })
	if err := d.CreateSchema(within(t, soon)); err != nil {
		t.Fatal(err)
	}
	return d
}

// Whatever a caller's pool is set to, and whatever its sessions believe of time, locks work between it and others.
func testAnyPoolSettingsWork(t *testing.T, s product) {
	isolation := "tx_isolation"
	if sqltest.UsesMySQL() {
		isolation = "transaction_isolation"
	}
	settings := map[sqllock.Dialect]map[string]string{
		sqllock.PostgreSQL: {
			"serializable":    "default_transaction_isolation=serializable",
			"repeatable read": "default_transaction_isolation=repeatable%20read",
			"time zone":       "timezone=Pacific/Kiritimati",
			"simple protocol": "default_query_exec_mode=simple_protocol",
			"exec protocol":   "default_query_exec_mode=exec",
			"timeouts":        "statement_timeout=2000&lock_timeout=1000&idle_in_transaction_session_timeout=1000",
		},
		sqllock.MySQL: {
			"serializable":   isolation + "=%27SERIALIZABLE%27",
			"read committed": isolation + "=%27READ-COMMITTED%27",
			"time zone":      "time_zone=%27%2B13:00%27&loc=Asia%2FTokyo&parseTime=true",
			"safe updates":   "sql_safe_updates=1",
			"found rows":     "clientFoundRows=true&interpolateParams=true",
			"odd SQL":        "sql_mode=%27ANSI_QUOTES,NO_BACKSLASH_ESCAPES,PIPES_AS_CONCAT%27&charset=latin1",
			"timeouts":       "wait_timeout=2&innodb_lock_wait_timeout=1&lock_wait_timeout=1",
		},
	}
	if !sqltest.UsesMySQL() {
		settings[sqllock.MySQL]["simultaneous assignment"] = "sql_mode=%27SIMULTANEOUS_ASSIGNMENT%27"
		settings[sqllock.MySQL]["empty string is null"] = "sql_mode=%27EMPTY_STRING_IS_NULL%27"
		settings[sqllock.MySQL]["Oracle"] = "sql_mode=%27ORACLE%27"
	}
	plain := s.open(t)
	for name, setting := range settings[s.dialect] {
		t.Run(name, func(t *testing.T) {
			prefix := &sqllock.Options{Prefix: name + "/"}
			d := s.on(t, s.pool(t, setting), prefix)
			check(t, d.CreateSchema(t.Context()))
			exchange(t, d, s.on(t, s.pool(t, ""), prefix))
		})
	}
	t.Run("one connection", func(t *testing.T) {
		db := s.pool(t, "")
		db.SetMaxOpenConns(1)
		prefix := &sqllock.Options{Prefix: "one/"}
		d := s.on(t, db, prefix)
		exchange(t, d, s.on(t, s.pool(t, ""), prefix))
		holder := mustAcquire(t, d, "crowded", time.Minute)
		const crowd = 30
		var done sync.WaitGroup
		for range crowd {
			c := mustWait(t, d, "crowded", time.Minute)
			done.Go(func() {
				err := c.get(within(t, 2*soon))
				if err == nil {
					err = d.Release(within(t, soon), c.Hold, driver.End{})
				}
				if err != nil {
					t.Errorf("one of a crowd: %v", err)
				}
			})
		}
		for range 5 {
			if _, err := db.ExecContext(within(t, soon), "SELECT 1"); err != nil {
				t.Errorf("a query of the caller while %d wait: %v", crowd, err)
			}
		}
		if got := d.Waiting(); !strings.HasPrefix(got, "polling") || s.dialect == sqllock.PostgreSQL &&
			!strings.Contains(got, "pool allows less than 3") {
			t.Errorf("with one connection Waiting is %q", got)
		}
		mustRelease(t, d, holder)
		done.Wait()
		d.Close()
		if n := db.Stats().InUse; n != 0 {
			t.Errorf("%d connections are in use after Close", n)
		}
		if err := db.Ping(); err != nil {
			t.Errorf("Close of the driver closed the caller's pool: %v", err)
		}
	})
	t.Run("drivers that share a pool", func(t *testing.T) {
		db := s.pool(t, "")
		db.SetMaxOpenConns(4)
		var drivers []*sqllock.Driver
		holder := mustAcquire(t, plain, "shared", time.Minute)
		for range 6 {
			d := s.on(t, db, nil)
			drivers = append(drivers, d)
			mustWait(t, d, "shared", time.Minute)
		}
		listening := 0
		time.Sleep(200 * time.Millisecond)
		for i, d := range drivers {
			mustRelease(t, d, mustAcquire(t, d, fmt.Sprint("own ", i), time.Minute))
			if d.Waiting() == "notifications" {
				listening++
			}
		}
		if listening > 1 {
			t.Errorf("%d of 4 connections listen", listening)
		}
		for _, d := range drivers {
			d.Close()
		}
		mustRelease(t, plain, holder)
	})
	t.Run("no listener is left in the pool", func(t *testing.T) {
		if s.dialect != sqllock.PostgreSQL {
			return
		}
		db := s.pool(t, "")
		d := s.on(t, db, nil)
		holder := mustAcquire(t, plain, "listened", time.Minute)
		mustWait(t, d, "listened", time.Minute)
		eventually(t, "notifications", func() bool { return d.Waiting() == "notifications" })
		d.Close()
		mustRelease(t, plain, holder)
		for range 5 {
			var n int
			if err := db.QueryRow("SELECT COUNT(*) FROM pg_listening_channels()").Scan(&n); err != nil || n > 0 {
				t.Errorf("a connection of the pool still listens: %d, %v", n, err)
			}
		}
	})
}

// testLocksWorkOnAPgxPool is a pool of pgx without database/sql.
func testLocksWorkOnAPgxPool(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	open := func(most int) (*sqllock.Driver, *pgxpool.Pool) {
		config, err := pgxpool.ParseConfig(s.DSN)
		if err != nil {
			t.Fatal(err)
		}
		config.MaxConns = int32(most)
		pool, err := pgxpool.NewWithConfig(context.Background(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		d := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
		t.Cleanup(func() { d.Close() })
		if err := d.CreateSchema(within(t, soon)); err != nil {
			t.Fatal(err)
		}
		return d, pool
	}
	d1, pool := open(8)
	d2, _ := open(1)
	exchange(t, d1, d2)
	exchange(t, d2, s.open(t))
	exchange(t, s.open(t), d1)

	holder := mustAcquire(t, s.open(t), "waited for", time.Minute)
	a, b := mustWait(t, d1, "waited for", time.Minute), mustWait(t, d2, "waited for", time.Minute)
	eventually(t, "a pool with room listens", func() bool { return d1.Waiting() == "notifications" })
	eventually(t, "a pool of one polls", func() bool {
		return strings.Contains(d2.Waiting(),
			"pool allows less than 3")
	})
	for i := range 20 { // the pool is free for others all the time
		if _, err := pool.Exec(within(t, soon), fmt.Sprint("SELECT ", i)); err != nil {
			t.Errorf("a query of the caller: %v", err)
		}
	}
	// The driver polls once when it begins to listen, and that statement may still be running.
	eventually(t, "only the listener keeps a connection", func() bool {
		return pool.Stat().AcquiredConns() == 1 && d1.Waiting() == "notifications"
	})
	mustRelease(t, d1, holder)
	if err := a.get(within(t, soon)); err != nil {
		t.Errorf("the first in line: %v", err)
	}
	mustRelease(t, d1, a)
	if err := b.get(within(t, soon)); err != nil {
		t.Errorf("the second in line: %v", err)
	}
	if err := d1.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	eventually(t, "Close gives all connections back", func() bool { return pool.Stat().AcquiredConns() == 0 })
	var listening int
	if err := pool.QueryRow(within(t, soon),
		"SELECT COUNT(*) FROM pg_listening_channels()").Scan(&listening); err != nil || listening > 0 {
		t.Errorf("Close closed the caller's pool, or left a listener: %d, %v", listening, err)
	}

	none := sqllock.NewPgx(nil, nil)
	mustSay(t, "no pool", try(t, none, "x"), "nil *pgxpool.Pool")
	gone, pool := open(2)
	pool.Close()
	mustSay(t, "a closed pool", try(t, gone, "x"), "closed pool", "restart", driver.ErrInvalid.Error())
}

// A lease that is lost because the application uses all connections of the pool says so.
func testExhaustedPoolIsNamed(t *testing.T, s product) {
	db := s.pool(t, "")
	db.SetMaxOpenConns(2)
	locks := pawl.New(s.on(t, db, nil)).With(pawl.Options{TTL: 2 * time.Second})
	defer locks.Close()
	l, err := locks.Mutex("x").Lock(within(t, soon))
	if err != nil {
		t.Fatal(err)
	}
	fill(t, db, 2, func() {
		eventually(t, "the lease is lost", func() bool { return l.Err() != nil })
		mustSay(t, "the lost lease", l.Err(), "pool is exhausted", "all 2")
	})
}

func testFullPoolIsNamedInEveryCall(t *testing.T, s product) {
	db := s.pool(t, "")
	db.SetMaxOpenConns(1)
	pooltest.Full(t, s.on(t, db, nil), func(while func()) { fill(t, db, 1, while) })
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	config, err := pgxpool.ParseConfig(s.DSN)
	check(t, err)
	config.MaxConns = 1
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	check(t, err)
	defer pool.Close()
	pooltest.Full(t, sqllock.NewPgx(pool, &sqllock.Options{Table: s.table}), func(while func()) {
		conn, err := pool.Acquire(within(t, soon))
		check(t, err)
		defer conn.Release()
		while()
	})
}

func testPausedServerIsNotBlamedOnThePool(t *testing.T, s product) {
	db := s.pool(t, "")
	db.SetMaxOpenConns(1)
	pooltest.Silent(t, s.on(t, db, nil), func() func() {
		s.Stop()
		return s.Cont
	})
}
