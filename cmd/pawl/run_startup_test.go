//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

func TestWaitForABackendThatStartsLate(t *testing.T) {
	onRedisAndPostgres(t, func(t *testing.T, raw string, server restartable) {
		s := onURL(t, raw)
		server.Kill()
		s.expect(69, "refused", "run", "x", "--", "true")
		s.expect(69, "timed out after", "run", "-q", "-w", "0.3", "x", "--", "true")

		run := s.start("run", "-v", "-w", "1h", "x", "--", "true")
		acquire := s.start("acquire", "-v", "-w", "1h", "--ttl", "1h", "y")
		stopped := s.start("run", "-v", "-w", "1h", "z", "--", "true")
		for _, p := range []*proc{run, acquire, stopped} {
			p.awaitErr("waiting for the backend")
		}
		stopped.Process.Signal(syscall.SIGTERM)
		stopped.wantCode(-int(syscall.SIGTERM))
		server.Restart()
		run.wantCode(0)
		acquire.wantCode(0)

		wrong, err := url.Parse(raw)
		if err != nil {
			t.Fatal(err)
		}
		wrong.User = url.UserPassword(wrong.User.Username(), "wrong")
		s.expect(77, "", "run", "--backend", wrong.String(), "-w", "1h", "x", "--", "true")
	})
}

// initializers runs the program with argv, and returns the bytes that the initialization of each package has allocated.
func initializers(t *testing.T, wantCode int, argv ...string) map[string]int {
	t.Helper()
	c := exec.Command(cmp.Or(*measured, "pawl"))
	c.Args = argv
	c.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := c.CombinedOutput()
	if c.ProcessState.ExitCode() != wantCode {
		t.Fatalf("%v: %v, want the exit code %d\n%s", argv, err, wantCode, out)
	}

	allocated := map[string]int{}
	for line := range strings.Lines(string(out)) {
		var path string
		var at, took float64
		var bytes int
		if _, err := fmt.Sscanf(line, "init %s @%f ms, %f ms clock, %d bytes", &path, &at, &took, &bytes); err == nil {
			allocated[path] = bytes
		}
	}
	if len(allocated) == 0 {
		t.Fatalf("%v has printed no trace:\n%s", argv, out)
	}
	return allocated
}

// Every call of the command pays for the initializers of all backends. With enough garbage, it also pays for a collection.
func TestOwnInitializersAllocateLittle(t *testing.T) {
	const module, limit = "github.com/pawl-lock/pawl", 320_000
	total, report := 0, ""
	for path, bytes := range initializers(t, 0, "pawl", "version") {
		onlyInTests := strings.Contains(path, "test") || path == module+"/cmd/pawl"
		if strings.HasPrefix(path, module) && !onlyInTests {
			total += bytes
			report += fmt.Sprintf("\n%7d %s", bytes, path)
		}
	}

	t.Logf("%d bytes", total)
	if total > limit {
		t.Errorf("want at most %d bytes: delay the work with lazyregexp or sync.OnceValue%s", limit, report)
	}
}

func TestWatchdogAndLauncherRunFewInitializers(t *testing.T) {
	const limit = 40 // of about 300
	for name, run := range map[string]map[string]int{
		"watchdog": initializers(t, 0, watchdog.Name, "guard"),
		"launcher": initializers(t, 64, watchdog.Name, "launch", "no descriptor", "no descriptor", "/bin/true", "true"),
	} {
		t.Logf("the %s runs %d initializers", name, len(run))
		if len(run) > limit {
			t.Errorf("want at most %d: see the comment of package watchdog\n%v", limit, run)
		}
	}
}
