package compat

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// commandTTL is the TTL of locks that the command holds. A quorum grants nothing for this long after its servers start.
const commandTTL = "10s"

// shell runs the pawl command of one version, with a home directory of its own.
type shell struct {
	*tree
	t       *testing.T
	home    string
	backend string // "": the default, which is below home
}

func newShell(t *testing.T, tr *tree, backend string) shell {
	return shell{tr, t, t.TempDir(), backend}
}

// cmd returns a command that is killed after limit.
func (s shell) cmd(limit time.Duration, args ...string) *exec.Cmd {
	path := s.command(s.t)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir = s.home
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.home, "XDG_STATE_HOME=" + s.home, "AWS_EC2_METADATA_DISABLED=true"}
	if s.backend != "" {
		cmd.Env = append(cmd.Env, "PAWL_BACKEND="+s.backend)
	}
	testkit.DieWithParent(cmd)
	return cmd
}

type result struct {
	code           int
	stdout, stderr string
}

func (s shell) run(args ...string) result { return s.runWith(nil, args...) }

// runWith is run with further environment variables.
func (s shell) runWith(env []string, args ...string) result {
	cmd := s.cmd(2*timeout, args...)
	cmd.Env = append(cmd.Env, env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// start runs a command until the test ends, and returns its standard output.
func (s shell) start(args ...string) *bufio.Reader {
	cmd := s.cmd(10*timeout, args...)
	_, err := cmd.StdinPipe() // stays open
	must(s.t, err)
	out, err := cmd.StdoutPipe()
	must(s.t, err)
	must(s.t, cmd.Start())
	s.t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		io.Copy(io.Discard, out)
		cmd.Wait()
	})
	return bufio.NewReader(out)
}

// hold acquires a lock with pawl run and keeps it until the test ends.
func (s shell) hold(flagsAndName ...string) {
	args := append(append([]string{"run"}, flagsAndName...), "sh", "-c", "echo held; exec cat")
	if line, _ := s.start(args...).ReadString('\n'); line != "held\n" {
		s.t.Fatalf("%s pawl run %s did not acquire the lock", s.label, strings.Join(flagsAndName, " "))
	}
}

// commandsExclude checks that pawl run of both versions means the same lock by the same URL.
func commandsExclude(p pair) {
	url := p.layout.url
	runExcludes(newShell(p.T, p.first.tree, url), newShell(p.T, p.second.tree, url), p.name)
}

func runExcludes(first, second shell, name string) {
	second.command(second.t) // built before the lock is held
	first.hold("--ttl", commandTTL, name)
	try := []string{"run", "--ttl", commandTTL, "-n", name, "true"}
	// On a busy machine the holder may really have lost the lock, so its own version has to confirm that it has not.
	if r := second.run(try...); r.code == 0 && first.run(try...).code == 1 {
		second.t.Errorf("VIOLATION: %s pawl run acquired a lock that the other version holds", second.label)
	} else if r.code != 1 {
		second.t.Errorf("%s pawl run: exit code %d, want 1: %s", second.label, r.code, r.stderr)
	}
}

// nestedRunJoins checks that pawl run joins the lock of a pawl run of the other version around it.
func nestedRunJoins(p pair) {
	runJoins(newShell(p.T, p.first.tree, p.layout.url), p.second.tree, p.name)
}

func runJoins(outer shell, inner *tree, name string) {
	r := outer.run("run", "--ttl", commandTTL, name, inner.command(outer.t), "run", "-n", name, "true")
	if r.code != 0 {
		outer.t.Errorf("%s pawl run inside the other version's: exit code %d: %s", inner.label, r.code, r.stderr)
	}
}
