// Package zktest starts real ZooKeeper servers for tests: private ones, on free ports of the loopback interface and in
// temporary directories, alone or as an ensemble. It needs the Debian package zookeeper and a Java runtime; elsewhere,
// the environment variable ZOOKEEPER_CLASSPATH says where the jars are. A machine without them fails the test.
package zktest

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Tick is the servers' tickTime. Session timeouts from two ticks up are granted.
const Tick = 400 * time.Millisecond

// Config is what may be different from server to server.
type Config struct {
	Sync  bool                  // write through to the disk, as in production; else the tests are faster
	Lines []string              // further lines of the configuration file
	Java  []string              // further arguments for Java, in front of the class
	Ready func(s *Server) error // nil: the server responds to "srvr" with a mode other than read-only
}

// Server is one server. Its methods are for one goroutine.
type Server struct {
	Addr string // "127.0.0.1:port"
	Dir  string

	config Config
	lines  []string
	run    *testkit.Process // nil: it does not run
}

// Classpath returns what Java needs to run a server or a client.
func Classpath() string {
	if p := os.Getenv("ZOOKEEPER_CLASSPATH"); p != "" {
		return p
	}
	// The jar's manifest names most of what it needs; netty, for TLS, needs a little more.
	var jars []string
	for _, j := range []string{"zookeeper", "slf4j-simple", "netty-resolver", "netty-codec",
		"netty-transport-native-unix-common"} {
		jars = append(jars, "/usr/share/java/"+j+".jar")
	}
	return strings.Join(jars, ":")
}

// TB is the part of testing.TB that this package needs; TestMain has none of its own.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// Start starts a server of its own for t and waits until it responds.
func Start(t TB, config Config) *Server {
	t.Helper()
	s, err := New(config)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(s.Close)
	return s
}

// New is Start for TestMain. The caller must Close it.
func New(config Config) (*Server, error) {
	var err error
	for range 5 { // somebody else may take the port
		var s *Server
		if s, err = newServer(config); err != nil {
			return nil, err
		}
		if err = s.launch(); err == nil {
			if err = s.wait(); err == nil {
				return s, nil
			}
		}
		s.Close()
	}
	return nil, fmt.Errorf("zookeeper does not start: %w", err)
}

func newServer(config Config) (*Server, error) {
	dir, err := os.MkdirTemp("", "zktest")
	if err != nil {
		return nil, err
	}
	addr, err := testkit.FreeAddr()
	return &Server{Addr: addr, Dir: dir, config: config}, err
}

func (s *Server) launch() error {
	_, port, _ := net.SplitHostPort(s.Addr)
	lines := append([]string{
		fmt.Sprintf("tickTime=%d", Tick.Milliseconds()),
		"dataDir=" + filepath.Join(s.Dir, "data"),
		"clientPort=" + port,
		"clientPortAddress=127.0.0.1",
		"admin.enableServer=false",
		"4lw.commands.whitelist=*",
		"maxClientCnxns=0",
		"maxSessionTimeout=60000",
	}, append(s.lines, s.config.Lines...)...)
	if err := os.MkdirAll(filepath.Join(s.Dir, "data"), 0o755); err != nil {
		return err
	}
	file := filepath.Join(s.Dir, "zoo.cfg")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return err
	}
	sync := "no"
	if s.config.Sync {
		sync = "yes"
	}
	args := []string{"-Xms64m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-Dzookeeper.forceSync=" + sync, "-Dznode.container.checkIntervalMs=1000", "-Dzookeeper.preAllocSize=1024",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", Classpath()}
	args = append(args, s.config.Java...)
	args = append(args, "org.apache.zookeeper.server.quorum.QuorumPeerMain", file)
	run, err := testkit.Start(exec.Command("java", args...), filepath.Join(s.Dir, "output"))
	if err != nil {
		return fmt.Errorf("%w (install zookeeper and a Java runtime)", err)
	}
	s.run = run
	return nil
}

// wait waits until the server serves.
func (s *Server) wait() error {
	ready := s.config.Ready
	if ready == nil {
		ready = func(s *Server) error {
			if m := s.Mode(); m == "" || m == "read-only" {
				return fmt.Errorf("its mode is %q", m)
			}
			return nil
		}
	}
	if err := s.run.Await(func() error { return ready(s) }); err != nil {
		return fmt.Errorf("zookeeper (install the package zookeeper): %w", err)
	}
	return nil
}

// Ask sends one of the four-letter commands and returns what came back.
func (s *Server) Ask(command string) string {
	conn, err := net.DialTimeout("tcp", s.Addr, time.Second)
	if err != nil {
		return ""
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(2 * time.Second))
	conn.Write([]byte(command))
	var b bytes.Buffer
	b.ReadFrom(conn)
	return b.String()
}

// Mode is "standalone", "leader", "follower" or "read-only"; "" while the server does not serve.
func (s *Server) Mode() string {
	_, mode, _ := strings.Cut(s.Ask("srvr"), "Mode: ")
	mode, _, _ = strings.Cut(mode, "\n")
	return mode
}

// Running reports whether there is a process.
func (s *Server) Running() bool { return s.run != nil }

// Kill ends the server at once, as kill -9 does.
func (s *Server) Kill() {
	if s.run != nil {
		s.run.Kill()
		s.run = nil
	}
}

// Restart starts the server again, at the same address and with its data.
func (s *Server) Restart() error {
	s.Kill()
	if err := s.launch(); err != nil {
		return err
	}
	return s.wait()
}

// Stop pauses the server: it accepts connections and requests, and responds to none until Cont. It returns when all its
// threads have stopped, and panics if the server is not running.
func (s *Server) Stop() {
	if err := s.run.Stop(); err != nil {
		panic(err)
	}
}

// Cont resumes a paused server.
func (s *Server) Cont() {
	if s.run != nil {
		s.run.Cont()
	}
}

// Close ends the server and removes what it stored.
func (s *Server) Close() {
	s.Kill()
	os.RemoveAll(s.Dir)
}

// Ensemble is a set of servers that elect a leader.
type Ensemble []*Server

// StartEnsemble starts n servers for t and waits until they have a leader.
func StartEnsemble(t TB, n int, config Config) Ensemble {
	t.Helper()
	e, err := NewEnsemble(n, config)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(e.Close)
	return e
}

// NewEnsemble is StartEnsemble for TestMain. The caller must Close it.
func NewEnsemble(n int, config Config) (Ensemble, error) {
	var err error
	for range 3 {
		var e Ensemble
		if e, err = newEnsemble(n, config); err == nil {
			return e, nil
		}
		e.Close()
	}
	return nil, err
}

func newEnsemble(n int, config Config) (Ensemble, error) {
	var e Ensemble
	lines := []string{"initLimit=20", "syncLimit=5", "electionPortBindRetry=20"}
	for i := range n {
		s, err := newServer(config)
		if err != nil {
			return e, err
		}
		e = append(e, s)
		addrs, err := testkit.FreeAddrs(2) // for the quorum, for elections
		if err != nil {
			return e, err
		}
		_, port, _ := net.SplitHostPort(addrs[1])
		lines = append(lines, fmt.Sprintf("server.%d=%s:%s", i+1, addrs[0], port))
	}
	for i, s := range e {
		s.lines = lines
		if err := os.MkdirAll(filepath.Join(s.Dir, "data"), 0o755); err != nil {
			return e, err
		}
		if err := os.WriteFile(filepath.Join(s.Dir, "data", "myid"), fmt.Appendln(nil, i+1), 0o644); err != nil {
			return e, err
		}
		if err := s.launch(); err != nil {
			return e, err
		}
	}
	for _, s := range e {
		if err := s.wait(); err != nil {
			return e, err
		}
	}
	return e, nil
}

// Addrs returns the servers' addresses, with commas between them.
func (e Ensemble) Addrs() string {
	var addrs []string
	for _, s := range e {
		addrs = append(addrs, s.Addr)
	}
	return strings.Join(addrs, ",")
}

// Leader returns the server that leads now, or nil.
func (e Ensemble) Leader() *Server {
	for _, s := range e {
		if s.Running() && s.Mode() == "leader" {
			return s
		}
	}
	return nil
}

// Close ends all servers.
func (e Ensemble) Close() {
	for _, s := range e {
		s.Close()
	}
}
