package sqlite_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// acquire makes one attempt.
func acquire(ctx context.Context, d driver.Driver, kind driver.Kind, name string) (driver.Hold, error) {
	id := fmt.Sprintf("00000000-0000-4000-8000-%012x:1", rand.Text()[:6])
	h := driver.Hold{Kind: kind, Name: name, ID: id, Permits: 1, TTL: time.Hour}
	p, err := d.Enter(ctx, driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		return h, err
	}
	g, err := p.Try(ctx, 1)
	h.Token = g.Token
	return h, err
}

func try(t *testing.T, d driver.Driver, name string) error {
	_, err := acquire(t.Context(), d, driver.Exclusive, name)
	return err
}

func hold(t *testing.T, d driver.Driver, kind driver.Kind, name string) driver.Hold {
	t.Helper()
	h, err := acquire(t.Context(), d, kind, name)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func mustSay(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func TestOpenRefuses(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/text", []byte(strings.Repeat("no database\n", 100)), 0o600); err != nil {
		t.Fatal(err)
	}
	exec(t, "CREATE TABLE pawl_lock (name TEXT)")
	for location, want := range map[string]string{
		"sqlite::memory:":              "in memory",
		"sqlite://host/x.db":           "no host",
		"sqlite:///x.db?mode=ro":       "no parameters",
		"sqlite:///x%zz.db":            "%25",
		"sqlite://" + dir + "/":        "a directory",
		"sqlite://" + dir:              "not a regular file",
		"sqlite://" + dir + "/no/x.db": "create the directory",
		"sqlite://" + dir + "/text":    "not a SQLite database",
		"sqlite://" + fileOf(t):        "column kind is missing",
	} {
		_, err := sqllock.Open(t.Context(), location, nil)
		mustSay(t, err, want)
	}
	memory, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	d := sqllock.New(memory, sqllock.SQLite, nil)
	defer d.Close()
	mustSay(t, try(t, d, "x"), "in memory")
}

func TestOpenAnyPathAndTable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a b?c#d%e&é.db")
	location := (&url.URL{Scheme: "sqlite", Path: file}).String()
	d, err := sqllock.Open(t.Context(), location, &sqllock.Options{Table: `a.b"$1?`})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	hold(t, d, driver.Exclusive, "x")
	if _, err := os.Stat(file); err != nil {
		t.Error(err)
	}
}

func TestOpenExistingCreatesNothing(t *testing.T) {
	for _, fileExists := range []bool{false, true} {
		if fileExists {
			exec(t, "CREATE TABLE orders (id INTEGER)")
		}
		d, err := sqllock.OpenExisting("sqlite://"+fileOf(t), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		if _, err := d.Inspect(t.Context(), "x"); !errors.Is(err, sqllock.ErrNoTables) {
			t.Errorf("got %v, want ErrNoTables", err)
		}
		if _, err := os.Stat(fileOf(t)); (err == nil) != fileExists {
			t.Errorf("the file was created: %v", err)
		}
	}
}

// The application's pool may have any settings, and its own transactions.
func TestApplicationPool(t *testing.T) {
	t.Parallel()
	for _, params := range []string{"", waitForLock, "_pragma=journal_mode(WAL)&_txlock=exclusive"} {
		t.Run(params, func(t *testing.T) {
			var holders atomic.Int32
			var wg sync.WaitGroup
			defer wg.Wait()
			for range 3 {
				db := pool(t, params)
				db.SetMaxOpenConns(1)
				d := sqllock.New(db, sqllock.SQLite, nil)
				if err := d.CreateSchema(t.Context()); err != nil {
					t.Fatal(err)
				}
				wg.Go(func() {
					locks := pawl.New(d)
					defer locks.Close()
					for range 10 {
						if err := locks.Mutex("x").Do(t.Context(), func(context.Context) error {
							if holders.Add(1) != 1 {
								t.Error("VIOLATION: two holders")
							}
							time.Sleep(time.Millisecond)
							holders.Add(-1)
							return nil
						}); err != nil {
							t.Error(err)
						}
					}
				})
			}
		})
	}
}

func TestLockedDatabase(t *testing.T) {
	t.Parallel()
	d := open(t)
	hold(t, d, driver.Exclusive, "held")
	tx, err := pool(t, waitForLock+"&_txlock=immediate").Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := acquire(ctx, d, driver.Exclusive, "x"); err == nil || errors.Is(err, driver.ErrHeld) {
		t.Errorf("while another connection writes: %v, want a timeout", err)
	}
	if r, err := d.Inspect(t.Context(), "held"); err != nil || len(r.Holds) != 1 {
		t.Errorf("Inspect needs no write lock, and returned %+v, %v", r, err)
	}
	tx.Rollback()
	hold(t, d, driver.Exclusive, "y")
}

func TestReplacedFile(t *testing.T) {
	d := open(t)
	h := hold(t, d, driver.Exclusive, "x")
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Rename(fileOf(t)+suffix, fileOf(t)+".old"+suffix); err != nil {
			t.Fatal(err)
		}
	}
	open(t)
	if err := d.Renew(t.Context(), []driver.Hold{h})[0]; err == nil {
		t.Error("VIOLATION: a hold was renewed in a file that other processes no longer open")
	}
	mustSay(t, try(t, d, "y"), "deleted or replaced")
}

func TestUnknownContents(t *testing.T) {
	d := open(t)
	hold(t, d, driver.Exclusive, "a")
	exec(t, `INSERT INTO pawl_lock VALUES (CAST('x' AS BLOB), 1, 0, 1, 1 << 60, '{"leases":[1]}')`)
	mustSay(t, try(t, d, "x"), "cannot be read")
	exec(t, "UPDATE pawl_lock_state SET boot = 'earlier'")
	d = open(t)
	mustSay(t, try(t, d, "x"), "cannot be read")
	exec(t, "UPDATE pawl_lock_state SET version = 3")
	mustSay(t, try(t, d, "y"), "layout 3")
}

func TestReboot(t *testing.T) {
	before := open(t)
	for i := range 300 { // More than one page.
		hold(t, before, driver.Exclusive, fmt.Sprint("job-", i))
	}
	once := hold(t, before, driver.Once, "once")
	if err := before.Release(t.Context(), once, driver.End{Keep: time.Hour, Value: []byte("42")}); err != nil {
		t.Fatal(err)
	}
	lost := hold(t, before, driver.Exclusive, "lost")
	raised := lost.Token + (15 * time.Minute).Microseconds() // The row of a much larger token is flushed, and cannot be lost.
	if err := errors.Join(before.Raise(t.Context(), lost, raised), before.Close()); err != nil {
		t.Fatal(err)
	}
	exec(t, `UPDATE pawl_lock_state SET boot = 'earlier';
		DELETE FROM pawl_lock WHERE name = CAST('lost' AS BLOB);
		UPDATE pawl_lock SET state = json_set(state, '$.holds[0].since', 1) WHERE kind <> 7`)

	after := open(t)
	if r, err := after.Inspect(t.Context(), "job-99"); err != nil || len(r.Holds) != 0 {
		t.Errorf("before the first write: %+v, %v, want no holds", r, err)
	}
	hold(t, after, driver.Exclusive, "job-0")
	hold(t, after, driver.Exclusive, "job-99")
	_, err := acquire(t.Context(), after, driver.Once, "once")
	if done, ok := errors.AsType[*driver.DoneError](err); !ok || string(done.Value) != "42" {
		t.Errorf("VIOLATION: the recorded result is lost: %v", err)
	}
	if h := hold(t, after, driver.Exclusive, "lost"); h.Token <= raised {
		t.Errorf("VIOLATION: token %d after %d, whose commit the power loss has undone", h.Token, raised)
	}
}

// LXC and systemd-nspawn mount a random boot ID over the kernel's.
func TestContainerWithOwnBootID(t *testing.T) {
	first := open(t)
	hold(t, first, driver.Exclusive, "x")
	exec(t, "UPDATE pawl_lock_state SET boot = 'container'")
	mustSay(t, try(t, first, "y"), "a boot ID of its own")
	if err := try(t, open(t), "x"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa process with another boot ID got %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
}

func TestCleanup(t *testing.T) {
	t.Parallel()
	d := open(t)
	hold(t, d, driver.Exclusive, "held")
	ahead := time.Now().Add(time.Hour).UnixMicro()
	exec(t, `INSERT INTO pawl_lock VALUES (CAST('free' AS BLOB), 1, 0, 7, 0, '{}'),
		(CAST('raised' AS BLOB), 1, 0, ?, 0, '{}')`, ahead)
	db := pool(t, waitForLock)
	for rows := 1; rows > 0; time.Sleep(50 * time.Millisecond) {
		if err := d.Release(t.Context(), hold(t, d, driver.Exclusive, "busy"), driver.End{}); err != nil {
			t.Fatal(err)
		}
		if err := db.QueryRow("SELECT count(*) FROM pawl_lock WHERE last = 7").Scan(&rows); err != nil {
			t.Fatal(err)
		}
	}
	if err := try(t, d, "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%safter cleanup a held name returned %v", testkit.ViolationIf(err == nil), err)
	}
	if h := hold(t, d, driver.Exclusive, "raised"); h.Token <= ahead {
		t.Errorf("VIOLATION: token %d after %d", h.Token, ahead)
	}
	if h := hold(t, d, driver.Exclusive, "free"); h.Token >= ahead {
		t.Errorf("the raised token of another name has lifted this one's to %d", h.Token)
	}
}

func TestExamine(t *testing.T) {
	open(t)
	for params, want := range map[string]string{
		"": "", "_pragma=synchronous(OFF)": "persistence", "mode=ro": "role", "_pragma=query_only(1)": "role",
	} {
		d := sqllock.New(pool(t, params), sqllock.SQLite, nil)
		defer d.Close()
		var got string
		for _, f := range d.Examine(t.Context(), time.Minute) {
			if f.Remedy != "" {
				got += f.Check
			}
		}
		if got != want {
			t.Errorf("with %q the findings are about %q, want %q", params, got, want)
		}
	}
}
