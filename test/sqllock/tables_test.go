package sqlite_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"os"
	osexec "os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// openTable creates a shared table if it is missing, and returns a driver with a pool of its own.
func openTable(t testing.TB, layout tables.Layout) *tables.Driver {
	t.Helper()
	creator := tables.New(pool(t, waitForLock), sqllock.SQLite, layout)
	defer creator.Close()
	if err := creator.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := tables.Open(t.Context(), "sqlite://"+fileOf(t), layout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func TestTablesConformance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, remove string
		layout       tables.Layout
	}{
		{"ShedLock", "DELETE FROM shedlock WHERE name = ?", tables.ShedLock{Tokens: "tokens"}},
		{"Plain", "DELETE FROM distributed_lock WHERE lock_key = ?", tables.Plain{Tokens: "tokens"}},
	} {
		h := drivertest.Harness{
			Open:   func(t testing.TB) driver.Driver { return openTable(t, c.layout) },
			Kinds:  []driver.Kind{driver.Exclusive},
			MinTTL: 3 * time.Second,
			Delete: func(t testing.TB, name string) { exec(t, c.remove, name) },
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := h.Open(t)
			var wg sync.WaitGroup
			defer wg.Wait()
			slots := make(chan struct{}, 16) // Most rules wait for a TTL, so t.Parallel would run too few at once.
			for _, r := range drivertest.Rules() {
				// These two rules need names that a text column cannot store.
				if n := r.String(); n != "names/never meet" && n != "inspect/lists the names in use" && r.Applies(h, d) {
					slots <- struct{}{}
					wg.Go(func() {
						defer func() { <-slots }()
						t.Run(n, func(t *testing.T) { r.Check(t, h) })
					})
				}
			}
		})
	}
}

// The tables and rows are those of stored format 1, which are also those of sqlite-jdbc and of SQLite's datetime().
func TestTablesStoredFormat(t *testing.T) {
	t.Parallel()
	const holder = "1f0c2b9e-7c1d-4f6a-9a57-0d2f8d3c1b11:7#1764531000000000 orders@web-3"
	const plain = `CREATE TABLE "distributed_lock" ("lock_key" VARCHAR(100) NOT NULL PRIMARY KEY,
		"lock_value" VARCHAR(100) NOT NULL, "expire_time" DATETIME NOT NULL)`
	const plainInsert = "INSERT INTO distributed_lock VALUES (?1, ?2, ?3)"
	const plainCount = "SELECT count(*) FROM distributed_lock WHERE expire_time BETWEEN ? AND ? AND lock_key = 'expired'"
	const text = "2006-01-02 15:04:05.000"
	for _, c := range []struct {
		name, create, insert, count string
		layout                      tables.Layout
		stored                      func(time.Time) any
	}{
		{"ShedLock", `CREATE TABLE "shedlock" ("name" VARCHAR(64) NOT NULL PRIMARY KEY, "lock_until" TIMESTAMP NOT NULL,
			"locked_at" TIMESTAMP NOT NULL, "locked_by" VARCHAR(255) NOT NULL)`,
			"INSERT INTO shedlock VALUES (?1, ?3, 1764531000000, ?2)",
			"SELECT count(*) FROM shedlock WHERE lock_until BETWEEN ? AND ? AND name = 'expired'",
			tables.ShedLock{Tokens: "tokens", ClientClock: time.FixedZone("ignored", 5*3600)},
			func(at time.Time) any { return at.UnixMilli() }},
		{"Plain", plain, plainInsert, plainCount, tables.Plain{Tokens: "tokens"},
			func(at time.Time) any { return at.Local().Format(text) }},
		{"PlainUTC", plain, plainInsert, plainCount, tables.Plain{Tokens: "tokens", UTC: true},
			func(at time.Time) any { return at.UTC().Format(time.DateTime) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			now := time.Now()
			last := now.Add(time.Hour).UnixMicro()
			exec(t, c.create)
			exec(t, `CREATE TABLE "tokens" (name TEXT NOT NULL PRIMARY KEY, last BIGINT NOT NULL)`)
			exec(t, "INSERT INTO tokens VALUES ('expired', ?)", last)
			exec(t, c.insert, "held", holder, c.stored(now.Add(30*time.Minute)))
			exec(t, c.insert, "unreadable", holder, "soon")
			exec(t, c.insert, "seconds", holder, now.Add(30*time.Minute).Unix())
			exec(t, c.insert, "expired", holder, c.stored(now.Add(-time.Minute)))
			d := openTable(t, c.layout)
			locks := pawl.New(d).With(pawl.Options{TTL: 10 * time.Minute})
			defer locks.Close()

			for _, name := range []string{"held", "unreadable", "seconds"} {
				err := locks.Mutex(name).TryDo(t.Context(), func(context.Context) error { return nil })
				if held, ok := errors.AsType[*pawl.HeldError](err); !ok || held.Holder.Label != "orders@web-3" {
					t.Errorf("VIOLATION: TryLock of the row %q: %v", name, err)
				}
			}
			lease, err := locks.Mutex("expired").TryLock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer lease.Unlock()
			if int64(lease.Token()) <= last {
				t.Errorf("VIOLATION: token %d after %d", lease.Token(), last)
			}
			var n int
			if err := pool(t, waitForLock).QueryRow(c.count, c.stored(now.Add(9*time.Minute)),
				c.stored(now.Add(20*time.Minute))).Scan(&n); err != nil || n != 1 {
				t.Errorf("VIOLATION: other programs do not see the hold's expiry: %d rows, %v", n, err)
			}
			var listed []string
			for r, err := range d.List(t.Context(), "") {
				if err != nil {
					t.Fatal(err)
				}
				listed = append(listed, r.Name)
			}
			if got := strings.Join(listed, " "); got != "expired held seconds unreadable" {
				t.Errorf("List: %s", got)
			}
		})
	}
}

func TestTablesRefused(t *testing.T) {
	t.Parallel()
	refused := func(table, want string) {
		t.Helper()
		_, err := tables.Open(t.Context(), "sqlite://"+fileOf(t), tables.Plain{Table: table})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", table, err, want)
		}
	}
	refused("no_file", "cannot be opened")
	if _, err := os.Stat(fileOf(t)); err == nil {
		t.Error("Open has created the file")
	}
	exec(t, `CREATE TABLE pair (lock_key TEXT, lock_value TEXT, expire_time TEXT, PRIMARY KEY (lock_key, lock_value));
		CREATE TABLE extra (lock_key TEXT UNIQUE, lock_value TEXT, expire_time TEXT, owner TEXT NOT NULL);
		CREATE TABLE fits (id INTEGER NOT NULL PRIMARY KEY, LOCK_KEY TEXT UNIQUE, lock_value TEXT, expire_time TEXT)`)
	refused("missing", "a table is missing")
	refused("pair", "neither the primary key nor unique")
	refused("extra", "column owner has no default")
	openTable(t, tables.Plain{Table: "main.fits"})
}

// Other programs write instants in many forms. The machine's zone must not change their meaning.
func TestTablesReadTimesInAnyZone(t *testing.T) {
	t.Parallel()
	if os.Getenv("PAWL_TEST_ZONE") == "" { // The zone is a property of the process.
		for _, zone := range []string{"Etc/GMT-8", "Etc/GMT+8"} {
			cmd := osexec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
			cmd.Env = append(os.Environ(), "PAWL_TEST_ZONE=1", "TZ="+zone)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", zone, err, out)
			}
		}
		return
	}
	if _, offset := time.Now().Zone(); offset == 0 {
		t.Fatal("the zone is unknown: install tzdata")
	}
	const withZone = "2006-01-02 15:04:05.999999999-07:00"
	forms := map[string]func(time.Time) any{
		"local":  func(at time.Time) any { return at.Format(withZone) },
		"west":   func(at time.Time) any { return at.In(time.FixedZone("", -11*3600)).Format(withZone) },
		"Z":      func(at time.Time) any { return at.UTC().Format("2006-01-02T15:04:05.000Z") },
		"millis": func(at time.Time) any { return at.UnixMilli() },
	}
	for insert, layout := range map[string]tables.Layout{
		"INSERT INTO distributed_lock VALUES (?, 'other', ?)": tables.Plain{},
		"INSERT INTO in_utc VALUES (?, 'other', ?)":           tables.Plain{Table: "in_utc", UTC: true},
		"INSERT INTO shedlock VALUES (?, ?, 0, 'other')":      tables.ShedLock{},
	} {
		d := openTable(t, layout)
		var want, listed []string
		for name, form := range forms {
			exec(t, insert, "held "+name, form(time.Now().Add(time.Hour)))
			exec(t, insert, "expired "+name, form(time.Now().Add(-time.Hour)))
			want = append(want, "held "+name)
		}
		for r, err := range d.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			listed = append(listed, r.Name)
		}
		if slices.Sort(want); !slices.Equal(listed, want) {
			t.Errorf("%+v: List returned %q", layout, listed)
		}
		for name := range forms {
			if err := try(t, d, "held "+name); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s%+v: a row in the form %q that lasts another hour: %v",
					testkit.ViolationIf(err == nil), layout, name, err)
			}
			if err := try(t, d, "expired "+name); err != nil {
				t.Errorf("%+v: an expired row in the form %q: %v", layout, name, err)
			}
		}
	}
}

// slowConnector takes longer to connect than a TryLock waits, as with a slow resolver.
type slowConnector struct {
	driver sqldriver.Driver
	dsn    string
}

func (c slowConnector) Driver() sqldriver.Driver { return c.driver }

func (c slowConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if !task.Sleep(ctx, 2500*time.Millisecond) {
		return nil, ctx.Err()
	}
	return c.driver.Open(c.dsn)
}

func TestTablesTryLockSucceedsAfterASlowConnect(t *testing.T) {
	t.Parallel()
	openTable(t, tables.Plain{})
	db := sql.OpenDB(slowConnector{pool(t, "").Driver(), "file:" + escapedFileOf(t)})
	defer db.Close()
	d := tables.New(db, sqllock.SQLite, tables.Plain{})
	defer d.Close()
	locks := pawl.New(d)
	defer locks.Close()
	testkit.Retry(t, 30*time.Second, "TryLock", func() error {
		return locks.Mutex("job").TryDo(t.Context(), func(context.Context) error { return nil })
	})
}

func TestTablesShortLivedClientsCleanUp(t *testing.T) {
	t.Parallel()
	d := openTable(t, tables.Plain{})
	exec(t, "INSERT INTO distributed_lock (lock_key, lock_value, expire_time) VALUES ('old', ?, '2000-01-01 00:00:00')",
		"0dfb0cd8-615f-4786-9219-657fedde15fa:1#7")
	locks := pawl.New(d)
	if _, err := locks.Mutex("job").Lock(t.Context()); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	d.Close()
	took := time.Since(began)
	var left int
	if err := pool(t, waitForLock).QueryRow("SELECT count(*) FROM distributed_lock WHERE lock_key = 'old'").Scan(&left); err != nil {
		t.Fatal(err)
	}
	if left > 0 && took < 250*time.Millisecond { // On a slow machine, that time may not suffice.
		t.Errorf("Close returned after %v, and the expired row is still there", took)
	}
}
