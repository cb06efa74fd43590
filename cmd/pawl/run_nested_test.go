//go:build linux

package main

import (
	"bytes"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// checkElsewhere runs a nested pawl run after the shell command change, which makes the same URL reach other locks.
// The nested run must acquire its own lock, and one inside it that undoes the change must join the outermost.
func checkElsewhere(s *sandbox, change, undo string) {
	s.t.Helper()
	s.script("elsewhere.sh", undo+"\npawl run -n --status-fd 1 x true")
	p := s.start("run", "x", "sh", "-c", change+" && pawl run -n --status-fd 1 x sh elsewhere.sh")
	p.wantCode(0)
	innermost, nested, _ := strings.Cut(p.out.String(), "\n")
	if strings.Contains(nested, `"joined"`) {
		s.t.Errorf("VIOLATION: after %s the nested run joined the lock of another backend", change)
	}
	if !strings.Contains(innermost, `"joined":true`) {
		s.t.Errorf("after %s the nested run did not join: %s", undo, innermost)
	}
}

func TestNestedRunAfterALinkHasChanged(t *testing.T) {
	t.Parallel()
	for _, backend := range []string{"file:current", "sqlite:current/locks.db"} {
		s := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=" + backend}}
		s.inTemp()
		s.start("run", "--backend", "mem:", "x", "sh", "-c", "mkdir -m 700 blue green && ln -s blue current").wantCode(0)
		checkElsewhere(s, "ln -sfn green current", "ln -sfn blue current")
	}
}

func TestNestedRunAfterPostgresSettingsHaveChanged(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	for _, statement := range []string{"CREATE DATABASE other", "CREATE SCHEMA other"} {
		if _, err := server.DB().Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	u, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	u.Path, u.RawQuery = "", "sslmode=disable&service=locks"
	s := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=" + u.String(), "PGSERVICEFILE=first"}}
	s.inTemp()
	s.script("first", "[locks]\ndbname=postgres")
	s.script("second", "[locks]\ndbname=other")
	checkElsewhere(s, "export PGSERVICEFILE=second", "export PGSERVICEFILE=first")
	// A setting that changes but selects the same tables does not keep a run from joining.
	checkElsewhere(s, "export PGOPTIONS=-csearch_path=other", "export PGOPTIONS=-cstatement_timeout=1h")
}

// A nested run that cannot tell whether the lock is its outer run's must not wait for it.
func TestNestedRunWhileTheBackendFails(t *testing.T) {
	t.Parallel()
	u, err := url.Parse(sqltest.StartPostgres(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	const setting = "-cstatement_timeout=1h"
	var failed atomic.Bool
	proxy := testkit.StartProxy(t, u.Host)
	proxy.Watch(nil, func(_ *testkit.Link, _ testkit.Direction, data []byte) testkit.Action {
		if bytes.Contains(data, []byte(setting)) && !failed.Swap(true) { // the nested run's first connection
			return testkit.Cut
		}
		return testkit.Pass
	})
	u.Host, u.RawQuery = proxy.Addr, "sslmode=disable"
	s := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=" + u.String()}}
	s.inTemp()
	p := s.start("run", "x", "env", "PGOPTIONS="+setting, "pawl", "run", "-n", "x", "true")
	p.wantCode(69)
}
