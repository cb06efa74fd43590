//go:build linux

package main

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// startAsInit runs a command as the first process of a container, with mounts of its own.
func (s *sandbox) startAsInit(name string, args ...string) *proc {
	s.t.Helper()
	c := exec.Command(name, args...)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		c.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		c.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		c.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return s.startCommand(c)
}

func TestSignalsAsInit(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	terminate := func(p *proc, code int) {
		t.Helper()
		p.Process.Signal(syscall.SIGTERM)
		p.wantCode(code)
	}
	holder := s.startAsInit("pawl", "run", "--status-fd", "2", "x", "--", "sh", "-c", ": >held; exec sleep 1000")
	testkit.Eventually(t, "the command runs", func() bool { return s.exists("held") })
	waiter := s.startAsInit("pawl", "run", "-v", "x", "--", "true")
	waiter.awaitErr("waiting for")
	watcher := s.startAsInit("pawl", "ls", "--watch")
	testkit.Eventually(t, "the lock is listed", func() bool { return strings.Contains(watcher.out.String(), "x") })
	terminate(watcher, 0)
	terminate(waiter, 143)
	terminate(holder, 143)
	holder.wantErr(`"exit":143`)

	// A command that handles no signals.
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	silent.SetDeadline(time.Now().Add(limit))
	reader := s.startAsInit("pawl", "inspect", "--store-timeout", "1h", "--backend", "redis://"+silent.Addr().String(), "x")
	conn, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	terminate(reader, 143)
}

func TestReadOnlyTemporaryDirectory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		shm, command string
		code         int
	}{
		{"rw", "pawl run x -- true", 0},
		{"ro", "pawl run y -- true", 0},
		{"ro", "pawl run -q x -- true", 64},
	} {
		p := onFiles(t).startAsInit("sh", "-ec", `mkdir tmp
			mount -t tmpfs -o ro none tmp
			mount -t tmpfs -o $0 none /dev/shm
			TMPDIR=$PWD/tmp exec pawl run x -- $1`, c.shm, c.command)
		p.wantCode(c.code)
		if c.code != 0 {
			p.wantErr("Set its TMPDIR to a writable directory")
		} else if p.err.String() != "" {
			t.Errorf("%+v: %s", c, p.err.String())
		}
	}
}

// The process ID of the outer run means nothing in the container.
func TestContainerIsInsideTheRunThatStartedIt(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.hold(`printf %s "$PAWL_OUTER_BACKEND" >outer; `+holds, "--backend", "sqlite:outer.db")
	outer, err := os.ReadFile(s.path("outer"))
	if err != nil {
		t.Fatal(err)
	}
	s.env = append(s.env, "PAWL_OUTER_BACKEND="+string(outer))
	p := s.startAsInit("pawl", "run", "y", "--", "true")
	p.wantCode(64)
	p.wantErr("inside a pawl run on sqlite")
}
