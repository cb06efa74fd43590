package goredis_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// This file follows each text that advises the append-only file, on servers that have an application's data. A server
// that starts with appendonly yes and without that file ignores its snapshot.

const applicationKeys = 50

// configuredServer is a server with a configuration file, which its next start reads.
type configuredServer struct {
	*redistest.Server
	file string
}

// startWithSnapshots starts a server that keeps snapshots only.
func startWithSnapshots(t *testing.T, args ...string) configuredServer {
	s := configuredServer{file: filepath.Join(t.TempDir(), "redis.conf")}
	s.writeConfiguration(t, "appendonly no")
	s.Server = redistest.Start(t, append(args, "--include", s.file)...)
	s.Do("CONFIG", "SET", "save", "3600 1")
	return s
}

func (s configuredServer) writeConfiguration(t *testing.T, line string) {
	if err := os.WriteFile(s.file, []byte(line+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s configuredServer) writeApplicationData() {
	for i := range applicationKeys {
		s.Do("SET", fmt.Sprint("order:", i), "paid")
	}
}

// appendOnlyStep matches a command, a state of INFO persistence to wait for, or a line of the configuration.
var appendOnlyStep = regexp.MustCompile(`CONFIG SET appendonly yes|aof_\w+:\w+|appendonly yes`)

// follow takes the steps of a text in their order, and then kills and restarts the server.
func (s configuredServer) follow(t *testing.T, advice string) {
	s.Do("SAVE")
	s.Do("CONFIG", "SET", "rdb-key-save-delay", "20000") // The rewrite takes a second, as that of a larger server does.

	steps, before := appendOnlyStep.FindAllString(advice, -1), s.Do("INFO", "persistence")
	showsProgress := func(step string) bool { return strings.HasPrefix(step, "aof_") && !strings.Contains(before, step) }
	if !slices.ContainsFunc(steps, showsProgress) {
		t.Errorf("the advice waits for nothing that a server without the file lacks: %q", advice)
	}

	for _, step := range steps {
		switch {
		case strings.HasPrefix(step, "CONFIG"):
			s.Do(strings.Fields(step)...)
		case strings.HasPrefix(step, "aof_"):
			testkit.Eventually(t, step, func() bool { return strings.Contains(s.Do("INFO", "persistence"), step) })
		default:
			s.writeConfiguration(t, step)
			s.Restart()
			return
		}
	}
	t.Fatalf("the advice does not change the configuration: %q", advice)
}

func (s configuredServer) wantApplicationData(t *testing.T) {
	t.Helper()
	for i := range applicationKeys {
		if got := s.Do("GET", fmt.Sprint("order:", i)); got != "paid" {
			t.Fatalf("VIOLATION: after the restart, the application's order %d is %s", i, got)
		}
	}
	if !strings.Contains(s.Do("INFO", "persistence"), "aof_enabled:1") {
		t.Error("after the restart, the server has no append-only file")
	}
}

// remedyFor returns the remedy of the finding whose reason contains why.
func remedyFor(t *testing.T, e driver.Examiner, why string) string {
	t.Helper()
	found := e.Examine(t.Context(), time.Minute)
	i := slices.IndexFunc(found, func(f driver.Finding) bool { return strings.Contains(f.Why, why) })
	if i < 0 {
		t.Fatalf("no finding says %q: %+v", why, found)
	}
	if appendOnlyStep.MatchString(found[i].Why) { // The warnings of a Redlock are shown without their remedies.
		t.Errorf("the reason names the setting without its steps: %s", found[i].Why)
	}
	return found[i].Remedy
}

func TestExamineAdvisesAnAppendOnlyFileThatKeepsTheData(t *testing.T) {
	t.Parallel()
	onMember := func(t *testing.T, s configuredServer, opts *redlock.Options) driver.Examiner {
		addrs := []string{s.Addr, redistest.Start(t).Addr, redistest.Start(t).Addr}
		return quorumsOf(t, addrs, "", opts)[0]
	}

	for source, adviceFor := range map[string]func(*testing.T, configuredServer) string{
		"doctor": func(t *testing.T, s configuredServer) string {
			return remedyFor(t, openURL(t, s.URL, nil), "keeps snapshots only")
		},
		"doctor without CONFIG": func(t *testing.T, s configuredServer) string {
			addWorker(t, s.Server)
			return remedyFor(t, openURL(t, "redis://worker:sesame@"+s.Addr, nil), "has no append-only file")
		},
		"member without a disk": func(t *testing.T, s configuredServer) string {
			s.Do("CONFIG", "SET", "save", "")
			return remedyFor(t, onMember(t, s, nil), "member 1 keeps nothing")
		},
		"durable member": func(t *testing.T, s configuredServer) string {
			return remedyFor(t, onMember(t, s, &redlock.Options{Durable: true}), "member 1 does not sync")
		},
		"manual": func(t *testing.T, _ configuredServer) string {
			return redisadvice.Section(t, "../../docs/operations/redis.md", "Turn on the append-only file")
		},
	} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			primary := startWithSnapshots(t, "--repl-diskless-sync-delay", "0")
			advice := adviceFor(t, primary)
			replica := startWithSnapshots(t, "--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()))
			primary.writeApplicationData()

			locks := pawl.New(openURL(t, primary.URL, nil))
			defer locks.Close()
			lease, err := locks.Mutex("report").Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer lease.Unlock()
			primary.InStep()

			primary.follow(t, advice)
			primary.wantApplicationData(t)
			_, err = pawl.New(openURL(t, primary.URL, nil)).Mutex("report").TryLock(t.Context())
			if !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("%safter the restart, a held lock: %v", testkit.ViolationIf(err == nil), err)
			}
			if err := lease.Unlock(); err != nil {
				t.Error(err)
			}

			if !strings.Contains(advice, "replica") {
				t.Errorf("the advice omits replicas: %q", advice)
			}
			primary.InStep()
			primary.Kill() // The replica must not get the data from it.
			replica.follow(t, advice)
			replica.wantApplicationData(t)
		})
	}
}
