// Package redistest starts real Redis servers for tests: private ones, on a free port of the loopback interface and a
// Unix socket in a temporary directory, without persistence unless asked for.
package redistest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Server is one redis-server. Its methods fail the test when they cannot do their work. They are for one goroutine.
type Server struct {
	Addr   string // "127.0.0.1:port"
	URL    string // "redis://127.0.0.1:port"
	Socket string // path of the Unix socket
	Dir    string // its working directory

	t    testing.TB
	conf string // path of the configuration file, or ""
	args []string
	run  *testkit.Process // nil: it does not run
}

// Start starts a server and waits until it responds. args are added to its command line. The server ends with the test.
// A machine without redis-server fails the test: install the package redis-server (Debian), or say where it is in the
// environment variable REDIS_SERVER.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, "", args...)
}

// start is Start, with a configuration file of that text unless it is empty.
func start(t testing.TB, conf string, args ...string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "redis") // a socket's path must be short, so not t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{t: t, args: args, Dir: dir, Socket: filepath.Join(dir, "s")}
	t.Cleanup(func() {
		s.end()
		os.RemoveAll(dir)
	})
	if conf != "" {
		s.conf = filepath.Join(dir, "conf")
		if err := os.WriteFile(s.conf, []byte(conf), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for tries := 0; ; tries++ {
		s.Addr = freeAddr(t)
		s.URL = "redis://" + s.Addr
		if slices.Contains(args, "--cluster-enabled") { // else its bus takes a port that is not reserved
			_, bus, _ := net.SplitHostPort(freeAddr(t))
			s.args = append(slices.Clone(args), "--cluster-port", bus)
		}
		err := s.launch()
		if err == nil {
			return s
		}
		if tries == 5 { // Another process may have taken the port, but hardly five times.
			t.Fatalf("redis-server does not start: %v", err)
		}
	}
}

func freeAddr(t testing.TB) string {
	t.Helper()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func (s *Server) launch() error {
	bin := os.Getenv("REDIS_SERVER")
	if bin == "" {
		bin = "redis-server"
	}
	_, port, _ := net.SplitHostPort(s.Addr)
	args := append([]string{"--port", port, "--bind", "127.0.0.1", "--unixsocket", s.Socket, "--dir", s.Dir,
		"--save", "", "--appendonly", "no", "--daemonize", "no"}, s.args...)
	if s.conf != "" {
		args = append([]string{s.conf}, args...)
	}
	run, err := testkit.Start(exec.Command(bin, args...), filepath.Join(s.Dir, "output"))
	if err != nil {
		return fmt.Errorf("%w (install redis-server, or set REDIS_SERVER)", err)
	}
	s.run = run
	if err := run.Await(func() error { return ready(s.Addr) }); err != nil {
		s.end()
		return err
	}
	return nil
}

// ready returns nil when the server responds, even to demand a password, and has finished loading.
func ready(addr string) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprint(c, "PING\r\n")
	line, err := bufio.NewReader(c).ReadString('\n')
	if strings.HasPrefix(line, "+PONG") || strings.HasPrefix(line, "-NOAUTH") {
		return nil
	}
	return errors.Join(err, fmt.Errorf("PING is answered with %q", line))
}

func (s *Server) end() {
	if s.run != nil {
		s.run.Kill()
		s.run = nil
	}
}

// Kill ends the server at once, as kill -9 does.
func (s *Server) Kill() {
	s.t.Helper()
	s.running()
	s.end()
}

// Restart starts a server that was killed again, at the same address; a running one is killed first.
func (s *Server) Restart() {
	s.t.Helper()
	s.end()
	if err := s.launch(); err != nil {
		s.t.Fatalf("redis-server does not start again: %v", err)
	}
}

// Stop pauses the server: it accepts connections and requests, and responds to none until Cont.
func (s *Server) Stop() {
	s.t.Helper()
	s.running()
	if err := s.run.Stop(); err != nil {
		s.t.Fatalf("redistest: %v", err)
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
		s.t.Fatal("redistest: the server does not run")
	}
}

// Command sends one command to the server, on a connection of its own.
func (s *Server) Command(args ...string) (rueidis.RedisMessage, error) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}, ForceSingleClient: true,
		DisableCache: true, DisableRetry: true})
	if err != nil {
		return rueidis.RedisMessage{}, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Timeout)
	defer cancel()
	return c.Do(ctx, c.B().Arbitrary(args...).Build()).ToMessage()
}

// Do is Command for a command that must succeed. It returns the text of the response.
func (s *Server) Do(args ...string) string {
	s.t.Helper()
	msg, err := s.Command(args...)
	if err != nil && !rueidis.IsRedisNil(err) {
		s.t.Fatalf("redistest: %q: %v", args, err)
	}
	text, err := msg.ToString()
	if err != nil {
		text = msg.String()
	}
	return text
}

var (
	wrote    = regexp.MustCompile(`(?m)^master_repl_offset:(\d+)`)
	replicas = regexp.MustCompile(`(?m)^slave\d+:.*state=(\w+),offset=(\d+)`)
)

// InStep waits until every replica has acknowledged all of the server's writes so far.
func (s *Server) InStep() {
	s.t.Helper()
	var by int
	if m := wrote.FindStringSubmatch(s.Do("INFO", "replication")); m != nil {
		by, _ = strconv.Atoi(m[1])
	}
	testkit.Eventually(s.t, "all replicas in step", func() bool {
		all := replicas.FindAllStringSubmatch(s.Do("INFO", "replication"), -1)
		for _, m := range all {
			if got, err := strconv.Atoi(m[2]); err != nil || m[1] != "online" || got < by {
				return false
			}
		}
		return len(all) > 0
	})
}

// Is reports whether the server says that it is a "master" or a "slave". One that does not respond is neither.
func (s *Server) Is(role string) bool {
	msg, err := s.Command("INFO", "replication")
	text, err2 := msg.ToString()
	return err == nil && err2 == nil && strings.Contains(text, "role:"+role)
}

// PID returns the server's process ID.
func (s *Server) PID() int { return s.run.PID() }

// Port returns the server's port.
func (s *Server) Port() int {
	_, port, _ := net.SplitHostPort(s.Addr)
	n, _ := strconv.Atoi(port)
	return n
}
