package compat

import (
	"slices"
	"strings"
	"testing"
	"time"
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
			old, sh := l.connect(t, releases[0].tree(t), longTTL), newShell(t, workingTree(t), l.url)
			sh.command(t) // built before anything can expire
			kinds := []string{"mutex", "write", "semaphore"}
			floor, at := time.Now().Add(24*time.Hour).UnixMicro(), time.Now().Unix()-1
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
				if r := sh.run("doctor"); strings.Contains(r.stdout, "failure  older versions") != want {
					t.Errorf("doctor should report the old version: %v, got %s", want, r.stdout)
				}
				if b.name == "redlock" {
					return
				}
				if r := sh.run("run", "-n", "raised", "true"); strings.Contains(r.stderr, "pawl migrate") != want {
					t.Errorf("run should report the old version: %v, got %q", want, r.stderr)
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
