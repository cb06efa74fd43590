package sqllock

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func TestCleanup(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		s := sqltest.StartMariaDB(t)
		t.Run("demoted", func(t *testing.T) { testCleanupOfDemotedPrimary(t, s) })
		t.Run("acquired", func(t *testing.T) { testCleanupBesideAcquisition(t, s) })
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		s := sqltest.StartPostgres(t)
		t.Run("short_lived", func(t *testing.T) { testCleanupByShortLivedDrivers(t, s) })
		t.Run("acquired", func(t *testing.T) { testCleanupBesideAcquisition(t, s) })
	})
}

func cleanUp(ctx context.Context, d *Driver) error {
	return d.withConn(ctx, "clean up", time.Minute, func(ctx context.Context, c *conn) error {
		_, err := d.cleanup.deleteUnused(ctx, c)
		return err
	})
}

// Each driver uses one lock for a moment and is closed, as in a script.
func testCleanupByShortLivedDrivers(t *testing.T, s *sqltest.Server) {
	openTable(t, s.URL, "brief")
	db := s.DB()
	if _, err := db.Exec("INSERT INTO brief VALUES ('a', 'a', 1, 1, 0, 7, 0, 0, '{}')"); err != nil {
		t.Fatal(err)
	}
	for range 40 * 16 {
		d := New(db, PostgreSQL, &Options{Table: "brief"})
		d.cleanup.runner.Postpone(time.Hour) // However slow the machine is, it does not live until its first run.
		locks := pawl.New(d)
		err := locks.Mutex("job").Do(t.Context(), func(context.Context) error { return nil })
		var rows int
		err = errors.Join(err, locks.Close(), db.QueryRow("SELECT count(*) FROM brief WHERE last = 7").Scan(&rows))
		if err != nil {
			t.Fatal(err)
		}
		if rows == 0 {
			return
		}
	}
	t.Error("the unused row is still there")
}

func openTable(t *testing.T, url, table string) *Driver {
	t.Helper()
	d, err := Open(t.Context(), url, &Options{Table: table})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// A name is acquired after cleanup has found its row unused, and before it deletes the row.
func testCleanupBesideAcquisition(t *testing.T, s *sqltest.Server) {
	other := pawl.New(openTable(t, s.URL, "raced"))
	_, err := s.DB().Exec("INSERT INTO raced VALUES ('x', 'x', 1, 1, 0, 7, 0, 0, '{}')")
	if err != nil {
		t.Fatal(err)
	}
	acquire := sync.OnceFunc(func() {
		lease, err := other.Mutex("x").Lock(t.Context())
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(func() { lease.Unlock() })
	})
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("DELETE")) {
			acquire()
		}
		return testkit.Pass
	})
	d := openTable(t, strings.Replace(s.URL, s.Addr, proxy.Addr, 1), "raced")
	if err := cleanUp(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	if _, err := pawl.New(d).Mutex("x").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%safter the cleanup TryLock returned %v", testkit.ViolationIf(err == nil), err)
	}
}

// The server is demoted just before each statement of a cleanup. An administrator could still write to it.
func testCleanupOfDemotedPrimary(t *testing.T, s *sqltest.Server) {
	admin := s.DB()
	checksum := func() string { return roletest.Checksum(t, admin, "pawl_lock", "pawl_lock_process", "pawl_lock_state") }
	var before string
	db, arm, promote := roletest.DemoteBefore(t, s, func() { before = checksum() })
	d := New(db, MySQL, nil)
	defer d.Close()
	if err := d.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"OFFSET", "SET floor", "l.rev IN", "FROM `pawl_lock_process` WHERE until <"} {
		for _, statement := range []string{
			"REPLACE INTO pawl_lock VALUES ('old', 'old', 1, 1, 0, 7, 0, 0, '{}')",
			"REPLACE INTO pawl_lock_process VALUES ('dead', 0)",
			"UPDATE pawl_lock_state SET floor = 0",
		} {
			if _, err := admin.Exec(statement); err != nil {
				t.Fatal(err)
			}
		}
		demoted := arm(word)
		err := cleanUp(t.Context(), d)
		select {
		case <-demoted:
		default:
			t.Fatalf("no statement has %q: %v", word, err)
		}
		if after := checksum(); after != before {
			t.Errorf("demoted before %q: cleanup has changed %s to %s", word, before, after)
		}
		promote()
	}
}
