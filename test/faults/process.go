package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A process is a client as the experiment sees it. It reaches the servers through its own proxies.
type process struct {
	id, slot int
	cmd      *exec.Cmd
	stdin    io.WriteCloser
	proxies  []*testkit.Proxy
	silencer silencer
	exited   chan struct{}
	err      error // set before exited is closed

	mu      sync.Mutex
	retired bool // it was killed or frozen for good
}

// startProcess starts a client with a proxy in front of each of addrs, and waits until it has connected.
func startProcess(j job, addrs []string) (_ *process, err error) {
	c := &process{id: j.Process, slot: j.Slot, exited: make(chan struct{})}
	defer func() {
		if err != nil {
			c.closeProxies()
		}
	}()
	var replacements []string
	for _, addr := range addrs {
		p, err := testkit.NewProxy(addr)
		if err != nil {
			return nil, err
		}
		c.silencer.attach(p)
		c.proxies, replacements = append(c.proxies, p), append(replacements, addr, p.Addr)
	}
	j.URL = strings.NewReplacer(replacements...).Replace(j.URL)
	text, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c.cmd = exec.Command(self)
	c.cmd.Env = append(os.Environ(), clientEnv+"="+string(text), "LD_PRELOAD=") // Only servers need the clock shim.
	testkit.DieWithParent(c.cmd)
	stderr, err := os.Create(filepath.Join(j.Dir, fmt.Sprintf("client-%d.stderr", c.id)))
	if err != nil {
		return nil, err
	}
	defer stderr.Close()
	c.cmd.Stderr = stderr
	if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	_, err = bufio.NewReader(stdout).ReadString('\n')
	go func() {
		c.err = c.cmd.Wait()
		close(c.exited)
	}()
	if err != nil {
		<-c.exited
		return nil, fmt.Errorf("client %d did not start: %w; see %s", c.id, cmp.Or(c.err, err), stderr.Name())
	}
	return c, nil
}

// retire marks the client as about to be killed or frozen. It returns false if it was marked before.
func (c *process) retire() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := !c.retired
	c.retired = true
	return first
}

// signal sends a signal, unless the client is retired: a concurrent fault must not resume a frozen client.
func (c *process) signal(s syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.retired {
		c.cmd.Process.Signal(s)
	}
}

// send writes a command to the client. A concurrent fault may have killed it, so errors are ignored.
func (c *process) send(command string) { fmt.Fprintln(c.stdin, command) }

// kill ends the client at once and closes its connections.
func (c *process) kill() {
	c.cmd.Process.Kill()
	<-c.exited
	c.closeProxies()
}

// freeze pauses the client for the rest of the trial. Its connections stay open, and carry nothing.
func (c *process) freeze() {
	c.cmd.Process.Signal(syscall.SIGSTOP)
	for _, p := range c.proxies {
		p.Forget()
	}
}

// block holds back the client's traffic in the given directions for the time d.
func (c *process) block(d time.Duration, ways ...testkit.Direction) {
	for _, p := range c.proxies {
		for _, w := range ways {
			p.Block(w, true)
			defer p.Block(w, false)
		}
	}
	time.Sleep(d)
}

func (c *process) closeProxies() {
	for _, p := range c.proxies {
		p.Close()
	}
}
