package seckill

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

func TestBadFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		want string
	}{
		{"--buyers 0", "--buyers 0: it must be 1 to 10000000"},
		{"--buyers -5", "--buyers -5: it must be"},
		{"--buyers 10000001", "--buyers 10000001: it must be"},
		{"--buyers many", `invalid argument "many"`},
		{"--stock 0", "--stock 0: it must be"},
		{"--stock -1", "--stock -1: it must be"},
		{"--servers 0", "--servers 0: it must be 1 to 64"},
		{"--servers 65", "--servers 65: it must be"},
		{"--rate -1", "--rate -1: it must be buyers per second"},
		{"--rate NaN", "--rate NaN: it must be"},
		{"--rate +Inf", "--rate +Inf: it must be"},
		{"--rate 1e-9", "--rate 1e-09: it must be"},
		{"--seed -1", "invalid argument"},
		{"--strategy hope",
			`unknown strategy "hope": there are none, process-mutex, setnx-del, row-update, lock, ` +
				`lock-wait, striped, lock-paused, lock+token`},
		{"--strategy lock,", `unknown strategy ""`},
		{"--backend gopher://user:geheim@host", "--backend: unknown backend"},
		{"--backend mem:", "--backend: mem lives in one process"},
		{"--backend host:6379/geheim", "--backend: "},
		{"--backend postgres://u:geheim@host/d?layout=plain", "leave layout= out"},
		{"--html " + dir, "not a regular file"},
		{"--html " + filepath.Join(dir, "no", "page.html"), "cannot write there: no such file or directory"},
		{"--html " + filepath.Join(file, "page.html"), "cannot write there"},
		{"--color", "unknown flag: --color"},
		{"now", `unexpected argument "now"`},
	} {
		t.Run(c.args, func(t *testing.T) {
			o := program(t, strings.Fields(c.args)...)
			if o.code != console.Usage || !strings.HasPrefix(o.stderr, "pawl: seckill: ") ||
				!strings.Contains(o.stderr, c.want) {
				t.Errorf("exit code %d, stderr %q, want %d and %q", o.code, o.stderr, console.Usage, c.want)
			}
			if strings.Count(o.stderr, "\n") != 1 || strings.Contains(o.stderr, "geheim") || o.stdout != "" {
				t.Errorf("want one line without secrets, and nothing on stdout: %q, %q", o.stderr, o.stdout)
			}
		})
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("got %v, want only the file of the test", left)
	}
}

func TestUnusableStore(t *testing.T) {
	t.Parallel()
	o := program(t, "--backend", "file://"+filepath.Join(t.TempDir(), "missing", "locks"), "--strategy", "lock")
	if o.code != console.Unavailable || !strings.Contains(o.stderr, "backend: ") {
		t.Errorf("a missing directory: exit code %d, %q", o.code, o.stderr)
	}
	o = program(t, "--backend", "redis://user:geheim@127.0.0.1:1", "--strategy", "setnx-del")
	if o.code != console.Unavailable || !strings.Contains(o.stderr, "backend: ") ||
		strings.Contains(o.stderr, "geheim") {
		t.Errorf("nobody listens: exit code %d, %q", o.code, o.stderr)
	}
}

func TestSameSeedSameBuyers(t *testing.T) {
	o := options{buyers: 5000, seed: 42, rate: 1000}
	a, b := clicks(&o), clicks(&o)
	o.seed = 43
	c := clicks(&o)
	if len(a) != len(b) {
		t.Fatalf("got %d and %d clicks", len(a), len(b))
	}
	twice, differ := map[uint32]int{}, len(a) != len(c)
	for i := range a {
		if a[i] != b[i] {
			t.Fatalf("click %d: got %v and %v", i, a[i], b[i])
		}
		differ = differ || a[i] != c[i]
		twice[a[i].buyer]++
		if i > 0 && a[i].at < a[i-1].at {
			t.Fatalf("click %d comes before the one before it", i)
		}
	}
	if !differ {
		t.Error("another seed made the same buyers")
	}
	if len(twice) != 5000 {
		t.Errorf("got %d buyers, want 5000", len(twice))
	}
	if extra := len(a) - 5000; extra < 75 || extra > 300 {
		t.Errorf("%d of 5000 buyers press twice, want about 150", extra)
	}
	if last := a[len(a)-1].at.Seconds(); last < 4 || last > 6 {
		t.Errorf("5000 buyers at 1000 a second come within %.1f s, want about 5", last)
	}
}

func TestPauseLevels(t *testing.T) {
	for stock, want := range map[int][]int{1: {1}, 2: {1}, 4: {3, 2, 1}, 100: {75, 50, 25}} {
		got := pauseLevels(stock)
		if len(got) != len(want) {
			t.Errorf("stock %d: got %v, want %v", stock, got, want)
			continue
		}
		for i := range got {
			if got[i] != want[i] {
				t.Errorf("stock %d: got %v, want %v", stock, got, want)
			}
		}
	}
}

// On Windows the locks are in SQLite, and no process can be paused.
func TestStrategiesThatPauseAreLeftOutWhereTheyCannotRun(t *testing.T) {
	o := options{buyers: 1, stock: 1, servers: 1, backend: "sqlite:///locks.db"}
	chosen, left, err := o.chosen()
	if err != nil || o.check() != nil || len(chosen) != len(strategies)-2 {
		t.Errorf("got %d strategies, %v and %v, want all but two", len(chosen), err, o.check())
	}
	for _, s := range left {
		if !s.pauses || !strings.Contains(s.why, "pause") {
			t.Errorf("%s is left out: %s", s.name, s.why)
		}
	}
	o.strategies = []string{"lock+token"}
	if err := o.check(); err == nil || !strings.Contains(err.Error(), "pauses processes") {
		t.Errorf("a strategy that was named: got %v, want a refusal", err)
	}
}

func TestNaiveLockRunsBesideSQLite(t *testing.T) {
	t.Parallel()
	o := program(t, "--backend", "sqlite://"+filepath.Join(t.TempDir(), "locks.db"), "--strategy", "setnx-del",
		"--buyers", "2000")
	if o.code != 0 || !strings.Contains(o.stdout, "locks in SQLite") {
		t.Errorf("exit code %d, %q, %q", o.code, o.stdout, o.stderr)
	}
}
