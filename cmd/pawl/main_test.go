//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cli"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestMain lets the test binary be the program: the tests run it as "pawl" from their PATH.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "pawl" {
		flag.Parse()
		for _, name := range append(cmdkit.PlatformVariables(), "PAWL_BACKEND") {
			os.Unsetenv(name)
		}
		testkit.IsolateFromClouds()
		testkit.UseFarZone()
		flag.Set("test.parallel", "12") // these tests wait for other processes and for time to pass
		os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // under nohup, what is started here would ignore it too
	}
	testscript.Main(m, map[string]func(){
		"pawl": func() { os.Exit(cli.Main(os.Args[1:])) },
	})
}

func TestScripts(t *testing.T) {
	runScripts(t, "script", func(ts *testscript.TestScript, _ bool, _ []string) {
		ts.Fatalf("make test has no servers: move this script to testdata/servers")
	})
}

func TestScriptsOnServers(t *testing.T) { runScripts(t, "servers", scriptServer) }

// runScripts runs the scripts in a directory of testdata as real processes, each with a state directory of its own.
func runScripts(t *testing.T, dir string, server func(*testscript.TestScript, bool, []string)) {
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", dir),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(e *testscript.Env) error {
			e.Setenv("HOME", filepath.Join(e.WorkDir, "home"))
			e.Setenv("XDG_STATE_HOME", filepath.Join(e.WorkDir, "state"))
			e.Setenv("SHELL", "/bin/sh")
			e.Setenv("TZ", testkit.FarZone)
			e.Setenv("GORACE", os.Getenv("GORACE"))
			t := e.T().(testing.TB)
			e.Values["t"] = t
			for i := range 3 {
				e.Setenv(fmt.Sprint("DOWN", i+1), closedAddr(t))
			}
			return os.Mkdir(filepath.Join(e.WorkDir, "home"), 0o700)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code":   scriptCode,
			"await":  scriptAwait,
			"result": scriptResult,
			"server": server,
		},
	})
}

// scriptResult stores the result of a Once in the default backend: result NAME JSON.
func scriptResult(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: result NAME JSON")
	}
	parent := filepath.Join(ts.Getenv("XDG_STATE_HOME"), "pawl")
	ts.Check(os.MkdirAll(parent, 0o700))
	d, err := filelock.Open(filepath.Join(parent, "locks"), nil)
	ts.Check(err)
	locks := pawl.New(d)
	defer locks.Close()
	_, err = pawl.Once(context.Background(), locks, args[0], time.Hour, func(context.Context) (json.RawMessage, error) {
		return json.RawMessage(args[1]), nil
	})
	ts.Check(err)
}

// scriptCode runs a command that must end with an exit code: code 64 pawl run.
func scriptCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N command...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var e *exec.ExitError
		if !errors.As(err, &e) {
			ts.Fatalf("%v", err)
		}
		got = e.ExitCode()
	}
	if got != want {
		ts.Fatalf("%sexit code %d, want %d", violationIfRan(args[1:], got, want), got, want)
	}
}

// violationIfRan returns the prefix of a safety failure if a command has succeeded although it should have found its lock
// held, or reported that it was lost.
func violationIfRan(args []string, got, want int) string {
	const held, lost = 1, 75
	line := strings.Join(args, " ")
	acquires := strings.Contains(line, " run ") || strings.Contains(line, " acquire ")
	refused := acquires && (want == held || strings.Contains(line, fmt.Sprint("--conflict-exit-code ", want)))
	return testkit.ViolationIf(got == 0 && (refused || want == lost))
}

// scriptAwait waits for a file to exist.
func scriptAwait(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: await file")
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		if _, err := os.Stat(ts.MkAbs(args[0])); err == nil {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("%s did not appear", args[0])
		}
	}
}

// scriptServer starts a server and sets URL, ADDR, HOST and PORT; for a database also USER, PASSWORD and DB:
// server redis|postgres|mariadb [argument...].
func scriptServer(ts *testscript.TestScript, neg bool, args []string) {
	t := ts.Value("t").(testing.TB)
	var raw string
	switch {
	case neg || len(args) == 0:
		ts.Fatalf("usage: server redis|postgres|mariadb [argument...]")
	case args[0] == "redis":
		raw = redistest.Start(t, args[1:]...).URL
	case args[0] == "postgres":
		raw = sqltest.StartPostgres(t, args[1:]...).URL
	case args[0] == "mariadb":
		raw = sqltest.StartMariaDB(t, args[1:]...).URL
	}
	u, err := url.Parse(raw)
	ts.Check(err)
	password, _ := u.User.Password()
	for name, value := range map[string]string{"URL": raw, "ADDR": u.Host, "HOST": u.Hostname(), "PORT": u.Port(),
		"USER": u.User.Username(), "PASSWORD": password, "DB": filepath.Base(u.Path)} {
		ts.Setenv(name, value)
	}
}

// closedAddr returns an address that is reserved for this test, where nothing listens.
func closedAddr(t testing.TB) string {
	t.Helper()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}
