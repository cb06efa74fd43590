package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/redislock"
)

// TestMigrate has commit 6ad6850 write to Redis, and checks what the working tree reports before pawl migrate and reads
// after it.
func TestMigrate(t *testing.T) {
	t.Parallel()
	for _, b := range backends {
		if !slices.Contains([]string{"redis", "redis-cluster", "redlock"}, b.name) {
			continue
		}
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			l := b.start(t)[0]
			old, sh := l.connect(t, format1.tree(t), longTTL), newShell(t, workingTree(t), l.url)
			sh.command(t) // built before anything can expire
			kinds := []string{"mutex", "write", "semaphore"}
			floor, at := time.Now().Add(24*time.Hour).UnixMicro(), time.Now().Unix()-1
			old.unlock(old.lock("mutex", "used"))
			old.do(request{Op: "once", Name: "once", Value: "first run"})
			old.do(request{Op: "cron", Name: "job", Token: at})
			raised := old.send(request{Op: "raise", Name: "raised", Token: floor}).Status == "ok"
			if !raised && b.name != "redlock" { // a quorum cannot raise
				t.Fatal("the release did not raise the token")
			}
			for _, kind := range kinds {
				old.unlock(old.do(request{Op: "lock", Kind: kind, Name: kind, Wait: timeout, MinHold: time.Hour}))
			}
			reported := func(want bool) {
				t.Helper()
				if r := sh.run("doctor"); strings.Contains(r.stdout, "failure  migration") != want {
					t.Errorf("doctor should report the old data: %v, got %s", want, r.stdout)
				}
				if b.name == "redlock" {
					return
				}
				d, err := redislock.Open(t.Context(), l.url, nil)
				must(t, err)
				defer d.Close()
				if needed, err := d.NeedsMigration(t.Context(), "used"); needed != want || err != nil {
					t.Errorf("NeedsMigration: %v, %v, want %v", needed, err, want)
				}
			}
			migrate := func(args ...string) string {
				t.Helper()
				r := sh.run(append([]string{"migrate"}, args...)...)
				if r.code != 0 {
					t.Fatalf("migrate %q: exit code %d: %s%s", args, r.code, r.stdout, r.stderr)
				}
				return r.stdout
			}
			migrate("--dry-run")
			reported(true)
			migrate()
			if again := migrate(); !strings.HasPrefix(again, "0 copied") {
				t.Errorf("a second migration printed %q", again)
			}
			reported(false)

			now := l.connect(t, workingTree(t), longTTL)
			if r := now.do(request{Op: "once", Name: "once", Value: "second run"}); r.Ran || r.Value != "first run" {
				t.Errorf("VIOLATION: Once returned %q (ran: %v)", r.Value, r.Ran)
			}
			if now.do(request{Op: "cron", Name: "job", Token: at}).Ran && time.Now().Unix() < at+60 { // it lasts a minute
				t.Error("VIOLATION: the tick ran again")
			}
			for _, kind := range kinds {
				now.refused(kind, kind)
			}
			if token := now.lock("mutex", "raised").Token; raised && token <= floor {
				t.Errorf("VIOLATION: token %d is not above the floor %d", token, floor)
			}
		})
	}
}

// TestMigrateDefault has the command and a program of commit 6ad6850 write to its default database, and checks what the
// default directory has after pawl migrate.
func TestMigrateDefault(t *testing.T) {
	t.Parallel()
	release, sh := format1.tree(t), newShell(t, workingTree(t), "")
	oldShell, dir := sh, filepath.Join(sh.home, "pawl", "locks")
	oldShell.tree = release
	workingTree(t).peer(t) // built before anything can expire
	expect := func(sh shell, code int, text string, args ...string) {
		t.Helper()
		if r := sh.run(args...); r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			t.Fatalf("%s pawl %q: got %+v, want exit code %d and %q", sh.label, args, r, code, text)
		}
	}
	sh.command(t)
	expect(oldShell, 0, "", "run", "--prefix", "app:", "--min-hold", "1h", "daily", "true")

	old := layout{driver: "sql", address: "sqlite://" + dir + ".db"}.connect(t, release, longTTL)
	kinds, ticks := []string{"mutex", "write", "semaphore"}, []string{"tick", "cron"}
	floor, at := time.Now().Add(24*time.Hour).UnixMicro(), time.Now().Unix()-1
	old.do(request{Op: "once", Name: "once", Value: "first run"})
	old.do(request{Op: "raise", Name: "raised", Token: floor})
	for _, op := range ticks {
		old.do(request{Op: op, Name: op, Token: at})
	}
	for _, kind := range kinds {
		old.unlock(old.do(request{Op: "lock", Kind: kind, Name: kind, Wait: timeout, MinHold: time.Hour}))
	}
	other := old.lock("mutex", "other") // in this release, a raised token lifts those of all names
	old.unlock(other)
	old.kill() // its last commits stay in the write-ahead log
	stored := func() []byte {
		db, err := os.ReadFile(dir + ".db")
		must(t, err)
		wal, err := os.ReadFile(dir + ".db-wal")
		must(t, err)
		return append(db, wal...)
	}
	before := stored()

	if r := sh.run("migrate", "--dry-run"); !strings.Contains(r.stdout, " to copy, 0 already present") {
		t.Fatalf("a dry run: %+v", r)
	}
	expect(sh, 2, "failure  migration", "doctor")
	if _, err := os.Stat(dir); err == nil {
		t.Error("a dry run or doctor created the directory")
	}
	expect(sh, 0, " copied, 0 already present, 0 left", "migrate")
	if r := sh.run("migrate"); r.code != 0 || !strings.HasPrefix(r.stdout, "0 copied") {
		t.Errorf("a second migration: %+v", r)
	}
	if r := sh.run("doctor"); strings.Contains(r.stdout, "migration") {
		t.Errorf("doctor after the migration: %s", r.stdout)
	}
	if !bytes.Equal(stored(), before) {
		t.Error("VIOLATION: the migration changed the database")
	}

	if r := sh.run("run", "--prefix", "app:", "-n", "daily", "true"); r.code != 1 {
		t.Errorf("VIOLATION: pawl run during a minimum hold: %+v", r)
	}
	now := layout{driver: "file", address: dir}.connect(t, workingTree(t), longTTL)
	if r := now.do(request{Op: "once", Name: "once", Value: "second run"}); r.Ran || r.Value != "first run" {
		t.Errorf("VIOLATION: Once returned %q (ran: %v)", r.Value, r.Ran)
	}
	for _, op := range ticks {
		if now.do(request{Op: op, Name: op, Token: at}).Ran && time.Now().Unix() < at+60 { // it lasts a minute
			t.Errorf("VIOLATION: the %s ran again", op)
		}
	}
	for _, kind := range kinds {
		now.refused(kind, kind)
	}
	if token := now.lock("mutex", "raised").Token; token <= floor {
		t.Errorf("VIOLATION: token %d is not above the floor %d", token, floor)
	}
	if token := now.lock("mutex", "other").Token; token <= other.Token {
		t.Errorf("VIOLATION: token %d follows token %d", token, other.Token)
	}

	must(t, os.Remove(dir+".db-wal"))
	must(t, os.WriteFile(dir+".db", bytes.Repeat([]byte("damaged "), 512), 0o600))
	expect(sh, 2, "cannot read the old database", "doctor")
}
