// Package sqltest starts real database servers for tests: private ones, on a free port of the loopback interface and a
// Unix socket in a temporary directory. A machine that lacks one fails the test, with the name of the package to
// install.
//
// They survive kill -9 of their own process without loss, but are not safe against a crash of the machine: they are
// made to be fast.
package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Server is one database server with an empty database "pawl" and an all-powerful user "pawl". Its methods fail the
// test when they cannot do their work. They are for one goroutine.
type Server struct {
	Addr   string // "127.0.0.1:port"
	Socket string // path of the Unix socket
	Dir    string // its working directory
	URL    string // "mysql://pawl:…@127.0.0.1:port/pawl" or "postgres://…"
	DSN    string // the same for database/sql
	Driver string // the name that database/sql knows the driver by: "mysql" or "pgx"

	t    testing.TB
	kind kind
	args []string
	run  *testkit.Process // nil: it does not run
}

// kind is what one product does differently. The commands run in the server's directory.
type kind struct {
	name    string
	install func(s *Server) (*exec.Cmd, error) // makes the data directory
	run     func(s *Server) (*exec.Cmd, error)
	where   func(s *Server) // fills in URL, DSN and Driver
	finish  syscall.Signal  // ends it at once and leaves nothing behind
	ahead   time.Duration   // its wall clock is off by that
}

// StartMariaDBAhead is StartMariaDB with a wall clock that is ahead of the machine's. It needs Debian's package
// faketime.
func StartMariaDBAhead(t testing.TB, ahead time.Duration, args ...string) *Server {
	t.Helper()
	k := mysqlFamily()
	k.ahead = ahead
	return start(t, k, args)
}

// StartPostgresAhead is StartPostgres with a wall clock that is ahead of the machine's. It needs Debian's package
// faketime.
func StartPostgresAhead(t testing.TB, ahead time.Duration, args ...string) *Server {
	t.Helper()
	k := postgres
	k.ahead = ahead
	return start(t, k, args)
}

// shift offsets a program's wall clock. Its monotonic clock is unchanged.
func (k kind) shift(cmd *exec.Cmd) error {
	if k.ahead == 0 {
		return nil
	}
	found, _ := filepath.Glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
	elsewhere, _ := filepath.Glob("/usr/lib*/faketime/libfaketimeMT.so.1") // other distributions than Debian
	found = append(found, elsewhere...)
	if len(found) == 0 {
		return errors.New("libfaketime is not here: install faketime")
	}
	cmd.Env = append(os.Environ(), "LD_PRELOAD="+found[0], fmt.Sprintf("FAKETIME=%+ds", int64(k.ahead.Seconds())),
		"FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_DONT_RESET=1")
	if k.name == mysql.name { // Otherwise its timed waits return at once, and it uses all processors.
		cmd.Env = append(cmd.Env, "FAKETIME_FORCE_MONOTONIC_FIX=0")
	}
	return nil
}

// password is that of the user pawl. Tests check that errors do not show it.
const password = "sesame-open"

func start(t testing.TB, k kind, args []string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", k.name) // a socket's path must be short, so not t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{t: t, kind: k, args: args, Dir: dir}
	t.Cleanup(func() {
		s.end(k.finish)
		os.RemoveAll(dir)
	})
	if err := s.install(); err != nil {
		t.Fatalf("%s cannot be installed: %v", k.name, err)
	}
	for tries := 0; ; tries++ {
		s.Addr, err = testkit.FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		k.where(s)
		err := s.launch()
		if err == nil {
			return s
		}
		if tries == 3 { // Another process may have taken the port, but hardly three times.
			t.Fatalf("%s does not start: %v", k.name, err)
		}
	}
}

func (s *Server) port() string {
	_, port, _ := net.SplitHostPort(s.Addr)
	return port
}

// launch starts the server and waits until it answers.
func (s *Server) launch() error {
	db, err := sql.Open(s.Driver, s.DSN)
	if err != nil {
		return err
	}
	defer db.Close()
	for end := time.Now().Add(testkit.Timeout); ; time.Sleep(100 * time.Millisecond) {
		if err := s.spawn(); err != nil {
			return err
		}
		err := s.run.Await(func() error { return ping(db) })
		if err == nil {
			return nil
		}
		s.end(syscall.SIGKILL)
		if time.Now().After(end) || !lingering(err.Error()) {
			return err
		}
	}
}

// Output returns what the server has printed since it was started last: its log.
func (s *Server) Output() string {
	text, _ := os.ReadFile(s.log())
	return string(text)
}

func (s *Server) log() string { return filepath.Join(s.Dir, "output") }

func (s *Server) spawn() error {
	cmd, err := s.kind.run(s)
	if err == nil {
		err = s.kind.shift(cmd)
	}
	if err != nil {
		return err
	}
	cmd.Dir = s.Dir
	os.Remove(s.log())
	s.run, err = testkit.Start(cmd, s.log())
	return err
}

// ping returns nil when the server responds.
func ping(db *sql.DB) error {
	ctx, stop := context.WithTimeout(context.Background(), time.Second)
	defer stop()
	return db.PingContext(ctx)
}

// lingering reports whether a server exited only because processes of its previous run were still alive.
func lingering(output string) bool {
	return strings.Contains(output, "still in use") || strings.Contains(output, "is another postmaster")
}

// DB opens a pool that is closed with the test.
func (s *Server) DB() *sql.DB {
	s.t.Helper()
	db, err := sql.Open(s.Driver, s.DSN)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { db.Close() })
	return db
}

func (s *Server) end(sig syscall.Signal) {
	if s.run != nil {
		s.run.End(sig)
		s.run = nil
	}
}

// Kill ends the server at once, as kill -9 of all its processes does.
func (s *Server) Kill() {
	s.t.Helper()
	s.running()
	s.end(syscall.SIGKILL)
}

// Restart starts a server that was killed again, at the same address; a running one is killed first.
func (s *Server) Restart() {
	s.t.Helper()
	s.end(syscall.SIGKILL)
	if err := s.launch(); err != nil {
		s.t.Fatalf("%s does not start again: %v", s.kind.name, err)
	}
}

// Stop pauses the server and all its processes: it accepts connections and requests, and responds to none until Cont.
func (s *Server) Stop() {
	s.t.Helper()
	s.running()
	if err := s.run.Stop(); err != nil {
		s.t.Fatalf("sqltest: %v", err)
	}
}

// Cont resumes a paused server. It has no effect on a running one.
func (s *Server) Cont() {
	if s.run != nil {
		s.run.Cont()
	}
}

func (s *Server) running() {
	s.t.Helper()
	if s.run == nil {
		s.t.Fatal("sqltest: the server does not run")
	}
}

// PID returns the server's process ID; on PostgreSQL, that of the postmaster.
func (s *Server) PID() int {
	s.t.Helper()
	s.running()
	return s.run.PID()
}
