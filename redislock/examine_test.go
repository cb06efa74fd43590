package redislock_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A primary with too few replicas refuses locks, or before Redis 6.2.7 ignores the setting. Examine says which.
func TestExamineMinReplicas(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := locktest.Open(t, s.URL, nil)
	level := func() driver.Level {
		found := d.Examine(t.Context(), 0)
		if i := slices.IndexFunc(found, func(f driver.Finding) bool { return f.Check == "min-replicas" }); i >= 0 {
			return found[i].Level
		}
		return driver.Fine
	}
	if got := level(); got != driver.Fine {
		t.Errorf("without the setting: %v", got)
	}
	s.Do("CONFIG", "SET", "min-replicas-to-write", "1")
	locks := pawl.New(d)
	defer locks.Close()
	want := driver.Failure
	lease, err := locks.Mutex("x").TryLock(t.Context())
	if err == nil {
		defer lease.Unlock()
		want = driver.Warning
	}
	if got := level(); got != want {
		t.Errorf("got %v, want %v: TryLock returned %v", got, want, err)
	}
}

// How Examine finds this depends on the version of Redis. It needs no privilege to write, or to read settings.
func TestExamineFindsRefusedWrites(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do("CONFIG", "SET", "save", "3600 1")
	s.Do("ACL", "SETUSER", "reader", "on", ">secret", "~*", "&*", "+@all", "-@write", "-config")
	reader := locktest.Open(t, "redis://reader:secret@"+s.Addr, nil)
	locks := pawl.New(locktest.Open(t, s.URL, nil))
	defer locks.Close()
	wantCause := func(cause string) {
		t.Helper()
		var failures string
		for _, f := range reader.Examine(t.Context(), time.Minute) {
			if f.Level == driver.Failure {
				failures += f.Why
			}
		}
		lease, err := locks.Mutex("x").TryLock(t.Context())
		if err == nil {
			lease.Unlock()
		}
		if (err == nil) != (failures == "") || !strings.Contains(failures, cause) {
			t.Errorf("TryLock returns %v, and Examine finds %q, want %q", err, failures, cause)
		}
	}
	wantCause("")
	s.Do("CONFIG", "SET", "maxmemory", "100kb")
	wantCause("out of memory")
	s.Do("CONFIG", "SET", "maxmemory", "0")

	if err := os.Mkdir(filepath.Join(s.Dir, "dump.rdb"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Do("BGSAVE")
	testkit.Eventually(t, "the snapshot fails", func() bool {
		return strings.Contains(s.Do("INFO", "persistence"), "rdb_last_bgsave_status:err")
	})
	wantCause("cannot save")
	s.Do("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
	wantCause("")
}

// finding returns what Examine finds in a check.
func finding(t *testing.T, d driver.Examiner, check string) driver.Finding {
	t.Helper()
	found := d.Examine(t.Context(), time.Minute)
	i := slices.IndexFunc(found, func(f driver.Finding) bool { return f.Check == check })
	if i < 0 {
		t.Fatalf("there is no check %q in %v", check, found)
	}
	return found[i]
}

// The documented ACL has no CONFIG GET.
func TestExamineDoesNotGuessSettings(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "no")
	s.Do(append([]string{"ACL", "SETUSER", "worker", "on", ">secret"}, redistest.DocumentedACL(t, "doc.go")...)...)
	f := finding(t, locktest.Open(t, "redis://worker:secret@"+s.Addr, nil), "persistence")
	if f.Level != driver.Fine || !strings.Contains(f.Why, "not checked: appendfsync") {
		t.Errorf("got %+v", f)
	}
	s.Do("CONFIG", "SET", "appendonly", "no")
	f = finding(t, locktest.Open(t, "redis://worker:secret@"+s.Addr, nil), "persistence")
	if f.Level != driver.Warning || strings.Contains(f.Why, "snapshots") {
		t.Errorf("the server keeps nothing on disk: %+v", f)
	}
}

func TestExamineAdvisesReplicasWhereTheyHelp(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	addReplica := func(n int) {
		redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(s.Port()))
		testkit.Eventually(t, "a replica", func() bool { return strings.Count(s.Do("INFO", "replication"), "state=online") == n })
	}
	wantRemedy := func(d driver.Examiner, advice string) {
		t.Helper()
		f := finding(t, d, "replicas")
		warns := f.Level == driver.Warning && strings.Contains(f.Remedy, "fencing") && strings.Contains(f.Remedy, advice)
		if advice == "" && f.Level != driver.Fine || advice != "" && !warns {
			t.Errorf("got %+v, want the advice %q", f, advice)
		}
	}
	addReplica(1)
	wantRemedy(locktest.Open(t, s.URL, nil), "add a second replica")
	addReplica(2)
	wantRemedy(locktest.Open(t, s.URL, nil), "")
	wantRemedy(locktest.Open(t, s.URL+"?replicas=1", nil), "")
	wantRemedy(locktest.Open(t, s.URL+"?replicas=0", nil), "do not turn confirmation off")
	keys, err := plain.Open(t.Context(), s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer keys.Close()
	wantRemedy(keys, "")

	s.Do("ACL", "SETUSER", "default", "-wait")
	wantRemedy(locktest.Open(t, s.URL, nil), "let the user run WAIT")
	if f := finding(t, locktest.Open(t, s.URL+"?replicas=1", nil), "writes"); f.Level != driver.Failure ||
		!strings.Contains(f.Remedy, "WAIT") {
		t.Errorf("without the privilege for WAIT: %+v", f)
	}
}
