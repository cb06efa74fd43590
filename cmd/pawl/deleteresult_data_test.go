//go:build linux

package main

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// This file tests the warning before the deletion of a result that may be an application's data.

// deleteResult deletes the result of x at a terminal. Before that, it checks that every offer to delete it has the
// warning, or that none has.
func (s *sandbox) deleteResult(wantWarning bool) {
	s.t.Helper()
	check := func(where, text string) {
		s.t.Helper()
		if strings.Contains(text, dataWarning) != wantWarning {
			s.t.Errorf("%s: want the warning: %v, got %q", where, wantWarning, text)
		}
	}

	for command, code := range map[string]int{"delete-result": 64, "unlock": 1} {
		script := s.start(command, "x")
		script.wantCode(code)
		script.wantErr("pawl delete-result")
		check(command+" without a terminal", script.err.String())
	}

	terminal := s.on("pawl", "delete-result", "x")
	terminal.await("[y/N]")
	check("before the question", terminal.text.String())

	terminal.keys("y\n")
	if code := terminal.state().ExitStatus(); code != 0 {
		s.t.Errorf("exit code %d: %s", code, terminal.text.String())
	}
	s.expect(1, "has no result", "delete-result", "x")
}

func TestDeleteResultWarnsOfDataOnEtcd(t *testing.T) {
	t.Parallel()
	addr := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	program, err := etcdtest.Etcdctl()
	if err != nil {
		t.Fatal(err)
	}
	s := onURL(t, "etcd://"+addr+"/app")
	etcdctl := func(script string) string {
		p := s.startCommand(exec.Command("sh", "-ec", script, "sh", program, "--endpoints", addr))
		p.wantCode(0)
		return p.out.String()
	}

	const register = grantLease + `"$@" put --lease "$lease" services/web-1 10.0.0.7; `
	for _, write := range []string{
		`"$@" put app/x/db/yaml 'port: 5432'`,
		`"$@" put --lease "$lease" app/x/17/year 2026`,
		`"$@" put --lease "$lease" "app/x/$lease/yaml" 'port: 5432'`,
	} {
		etcdctl(register + write)
		s.deleteResult(true)

		if !strings.Contains(etcdctl(`"$@" get services/web-1`), "10.0.0.7") {
			t.Errorf("VIOLATION: a key outside the path was deleted after: %s", write)
		}
	}
}

func TestDeleteResultDoesNotWarnOfAResult(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"file://" + t.TempDir(),
		redistest.Start(t).URL,
		etcdtest.Start(t, etcdtest.Options{}).URL,
		"zk://" + zktest.Start(t, zktest.Config{}).Addr + "/locks",
	} {
		d, err := backend.Open(t.Context(), url, "")
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		defer locks.Close()

		_, err = pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 1, nil })
		if err != nil {
			t.Fatal(err)
		}
		onURL(t, url).deleteResult(false)
	}
}
