//go:build linux

package main

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
)

// This file tests what the command and the manual do to an application's SQLite database, with the program sqlite3.

// onApplicationDatabase returns a sandbox whose backend is app.db, which has 50 orders.
func onApplicationDatabase(t *testing.T) *sandbox {
	s := onFiles(t)
	s.env = []string{"PAWL_BACKEND=sqlite://" + s.path("app.db")}
	s.sqlite("app.db", "CREATE TABLE orders (id); INSERT INTO orders SELECT value FROM generate_series(1, 50)")
	return s
}

// sqlite runs statements, and returns their output.
func (s *sandbox) sqlite(file, statements string) string {
	s.t.Helper()
	p := s.startCommand(exec.Command("sqlite3", "-cmd", ".timeout 60000", file, statements))
	p.wantCode(0)
	return strings.TrimSpace(p.out.String())
}

func TestNoCommandChangesTheModeOfAnApplicationsDatabase(t *testing.T) {
	t.Parallel()
	s := onApplicationDatabase(t)
	s.expect(0, "", "ls")
	for _, args := range [][]string{
		{"run", "x", "--", "true"}, {"acquire", "--ttl", "1m", "x"}, {"bench", "--case", "handover", "--duration", "50ms"},
	} {
		refused := s.start(args...)
		if refused.code() == 0 {
			t.Errorf("pawl %s has succeeded", args[0])
		}
		for _, part := range []string{s.path("app.db"), "a file of their own", "PRAGMA journal_mode = WAL"} {
			refused.wantErr(part)
		}
		if got := s.sqlite("app.db", "PRAGMA journal_mode; SELECT count(*) FROM sqlite_schema"); got != "delete\n1" {
			t.Fatalf("VIOLATION: after pawl %s, the mode and the number of tables are %q", args[0], got)
		}
	}

	s.sqlite("app.db", "PRAGMA journal_mode = WAL")
	for _, file := range []string{"app.db", "new.db"} {
		later := s.start("run", "--backend", "sqlite://"+s.path(file), "y", "--", "true")
		later.wantCode(0)
		if got := later.err.String(); got != "" {
			t.Errorf("a run on %s printed %q", file, got)
		}
	}
}

// A migration has created the tables. Without WAL mode, the command of docs/operations/sql.md still makes a whole backup.
func TestBackupOfADatabaseThatKeepsItsMode(t *testing.T) {
	t.Parallel()
	s := onApplicationDatabase(t)
	s.sqlite("app.db", s.expect(0, "", "schema", "--dialect", "sqlite"))

	s.startCommand(exec.Command("sh", "-c", "exec "+strings.ReplaceAll(backupCommand(t), "/srv", s.dir))).wantCode(0)
	if got := s.sqlite("backup.db", "SELECT count(*) FROM orders; PRAGMA integrity_check"); got != "50\nok" {
		t.Errorf("VIOLATION: the backup has %q, want 50 orders and no damage", got)
	}
	if mode := s.sqlite("app.db", "PRAGMA journal_mode"); mode != "delete" {
		t.Errorf("the mode is %s", mode)
	}
}

func backupCommand(t *testing.T) string {
	command := regexp.MustCompile(`pawl run .*sqlite3 .*`).FindString(pages(t)["docs/operations/sql.md"])
	if command == "" {
		t.Fatal("docs/operations/sql.md has no backup command")
	}
	return command
}

// keepLocking acquires and releases a lock in a database until the test ends. It stands for the renewals during the
// backup of a much larger database. It returns the count of its acquisitions.
func keepLocking(t *testing.T, file string) *atomic.Int64 {
	backend, err := sqllock.Open(t.Context(), "sqlite://"+file, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(backend)

	var acquisitions atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() {
		defer locks.Close()
		for t.Context().Err() == nil {
			locks.Mutex("busy").Do(t.Context(), func(context.Context) error {
				acquisitions.Add(1)
				return nil
			})
			time.Sleep(5 * time.Millisecond)
		}
	})
	t.Cleanup(wg.Wait)
	return &acquisitions
}

// The command of docs/operations/sql.md ends while locks keep writing, and its copy has the rows that a plain copy lacks.
func TestBackupUnderALock(t *testing.T) {
	t.Parallel()
	command, s := backupCommand(t), onApplicationDatabase(t)
	s.sqlite("app.db", "PRAGMA journal_mode = WAL")
	s.sqlite("app.db", "CREATE TABLE photos AS SELECT zeroblob(1000000) FROM generate_series(1, 100)")
	holder, _ := s.hold(holds)

	s.sqlite("app.db", "INSERT INTO orders SELECT value FROM generate_series(51, 100)")
	s.startCommand(exec.Command("cp", "app.db", "copy.db")).wantCode(0)
	if got := s.sqlite("copy.db", "SELECT count(*) FROM orders"); got != "50" {
		t.Errorf("a plain copy has %s orders: is the manual still true?", got)
	}

	acquisitions := keepLocking(t, s.path("app.db"))
	s.startCommand(exec.Command("sh", "-c", "exec "+strings.ReplaceAll(command, "/srv", s.dir))).wantCode(0)
	if acquisitions.Load() == 0 {
		t.Error("no lock has written during the backup")
	}
	if got := s.sqlite("backup.db", "SELECT count(*) FROM orders; PRAGMA integrity_check"); got != "100\nok" {
		t.Errorf("VIOLATION: the backup has %q, want 100 orders and no damage", got)
	}

	s.touch("go")
	holder.wantCode(0)
}
