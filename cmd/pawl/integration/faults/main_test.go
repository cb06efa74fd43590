//go:build linux

// Package faults tests the command line on real servers, behind proxies that make its requests fail.
package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cli"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestMain lets the test binary be the program "pawl".
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "pawl" {
		testkit.IsolateFromClouds()
		flag.Set("test.parallel", "8") // These tests mostly wait for other processes.
	}
	testscript.Main(m, map[string]func(){"pawl": func() { os.Exit(cli.Main(os.Args[1:])) }})
}

func TestRedis(t *testing.T) {
	s := redistest.Start(t)
	testServer(t, &server{url: s.URL, addr: s.Addr, startProxy: redisProtocol.startProxy, namesLockInEachRequest: true})
}

func TestPostgres(t *testing.T) {
	s := sqltest.StartPostgres(t)
	testServer(t, &server{url: s.URL, addr: s.Addr, startProxy: postgresProtocol.startProxy})
}

func TestS3(t *testing.T) {
	s := s3test.Start(t, s3test.Options{})
	addr := s.StartQueue()
	url := strings.Replace(s.URL("locks"), s.Addr, addr, 1) + "&poll=200ms"
	testServer(t, &server{url: url, addr: addr, startProxy: startS3Proxy})
}

// server is a backend that the tests share. Each of them uses a lock of its own.
type server struct {
	url, addr  string
	startProxy func(t *testing.T, target string, choose rule) (addr string)

	namesLockInEachRequest bool // false if a request can continue a transaction

	locks  *pawl.Client // without a proxy
	trials atomic.Int64
}

func testServer(t *testing.T, s *server) {
	d, err := backend.Open(t.Context(), s.url, "")
	if err != nil {
		t.Fatal(err)
	}
	s.locks = pawl.New(d)
	t.Cleanup(func() { s.locks.Close() })

	t.Run("EachRequest", s.testEachRequest)
	t.Run("Outage", s.testOutage)
	t.Run("OutageAfterGrant", s.testOutageAfterGrant)
	t.Run("FailedRenewals", s.testFailedRenewals)
}

// trial is one lock, and a proxy through which a command reaches it.
type trial struct {
	*testing.T
	server   *server
	name     string
	proxyURL string
}

// namePrefix begins the name of every lock, so that a rule can recognize the requests for it.
const namePrefix = "trial-"

func (s *server) newTrial(t *testing.T, choose rule) *trial {
	proxy := s.startProxy(t, s.addr, choose)
	return &trial{T: t, server: s, name: fmt.Sprint(namePrefix, s.trials.Add(1)),
		proxyURL: strings.Replace(s.url, s.addr, proxy, 1)}
}

// call is a running pawl.
type call struct {
	t    *trial
	cmd  *exec.Cmd
	dir  string // has the files stdout and stderr
	done chan struct{}
}

// start runs pawl behind the proxy. Its arguments are the words of line, in which NAME stands for the lock, and DAILY
// for a schedule whose next tick is far away.
func (t *trial) start(line string) *call { return t.startAt(t.proxyURL, line) }

// startDirect is start without the proxy.
func (t *trial) startDirect(line string) *call { return t.startAt(t.server.url, line) }

var daily = fmt.Sprintf("CRON_TZ=UTC 0 %d * * *", time.Now().UTC().Hour())

func (t *trial) startAt(url, line string) *call {
	args := strings.Fields(line)
	for i, arg := range args {
		switch arg {
		case "NAME":
			args[i] = t.name
		case "DAILY":
			args[i] = daily
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	t.Cleanup(cancel)
	c := &call{t: t, cmd: exec.CommandContext(ctx, "pawl", args...), dir: t.TempDir(), done: make(chan struct{})}
	c.cmd.Env = append(os.Environ(), "PAWL_BACKEND="+url)
	c.cmd.Stdout = c.create("stdout")
	c.cmd.Stderr = c.create("stderr")
	t.must(c.cmd.Start())

	go func() {
		defer close(c.done)
		c.cmd.Wait()
	}()
	t.Cleanup(func() { <-c.done })
	return c
}

func (c *call) create(name string) *os.File {
	f, err := os.Create(filepath.Join(c.dir, name))
	c.t.must(err)
	c.t.Cleanup(func() { f.Close() })
	return f
}

func (c *call) read(name string) string {
	data, err := os.ReadFile(filepath.Join(c.dir, name))
	c.t.must(err)
	return string(data)
}

func (c *call) stdout() string { return c.read("stdout") }
func (c *call) stderr() string { return c.read("stderr") }

// wantCode waits for the end of c, and returns its standard output.
func (c *call) wantCode(want int) string {
	c.t.Helper()
	<-c.done
	if got := c.cmd.ProcessState.ExitCode(); got != want {
		c.t.Fatalf("%.20q: exit code %d, want %d: %s", c.cmd.Args, got, want, c.stderr())
	}
	return c.stdout()
}

func (c *call) wantMessage(part string) {
	c.t.Helper()
	if !strings.Contains(c.stderr(), part) {
		c.t.Errorf("the messages lack %q: %s", part, c.stderr())
	}
}

// awaitMessage waits until c has printed part, or has ended.
func (c *call) awaitMessage(part string) {
	for !strings.Contains(c.stderr(), part) {
		select {
		case <-c.done:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (t *trial) must(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (t *trial) holders() []pawl.Holder {
	t.Helper()
	info, err := t.server.locks.Inspect(t.Context(), t.name)
	t.must(err)
	return info.Holders
}

func (t *trial) wantFree() {
	t.Helper()
	if holders := t.holders(); len(holders) > 0 {
		t.Errorf("the lock is left with %v", holders)
	}
}

func (t *trial) wantHeld() {
	t.Helper()
	lease, err := t.server.locks.Mutex(t.name).TryLock(t.Context())
	if err == nil {
		lease.Unlock()
		t.Fatal("VIOLATION: another client has acquired the lock")
	}
	if !errors.Is(err, pawl.ErrHeld) {
		t.Fatal(err)
	}
}
