package main

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const addrVariable = "QUICKSTART_TEST_REDIS"

// TestMain lets the test binary be the program, with the test's own server.
func TestMain(m *testing.M) {
	if addr := os.Getenv(addrVariable); addr != "" {
		redisAddr = addr
		main()
		return
	}
	m.Run()
}

// run returns the program's output and exit code. The code is -1 if the program had to be killed, as one that retries
// for a whole TTL is.
func run(t *testing.T, addr string) (string, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), pawl.DefaultTTL/2)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), addrVariable+"="+addr)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	t.Logf("output:\n%s", out)
	return string(out), cmd.ProcessState.ExitCode()
}

func TestWorksUnderTheLock(t *testing.T) {
	out, code := run(t, redistest.Start(t).Addr)
	if code != 0 || !strings.Contains(out, "one process at a time") {
		t.Errorf("exit code %d, want 0 and the message of the work", code)
	}
}

func TestFailsVisiblyWithoutRedis(t *testing.T) {
	server := redistest.Start(t)
	server.Kill()
	out, code := run(t, server.Addr)
	if code != 1 || !strings.Contains(out, "backend unavailable") || !strings.Contains(out, server.Addr) {
		t.Errorf("exit code %d, want 1, the error and the address", code)
	}
}
