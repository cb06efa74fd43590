package testkit

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// Peer is a child process that reads commands from its standard input and writes responses to its standard output, one
// per line. Its standard error goes to the test's.
type Peer struct {
	t       testing.TB
	cmd     *exec.Cmd
	timeout time.Duration
	in      io.WriteCloser
	lines   chan string
	wait    func() error
}

// StartPeer starts cmd, and kills it when the test ends. timeout bounds the wait for each response and for Close.
func StartPeer(t testing.TB, cmd *exec.Cmd, timeout time.Duration) *Peer {
	t.Helper()
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	DieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v (make deps installs the programs that tests run)", err)
	}
	p := &Peer{t: t, cmd: cmd, timeout: timeout, in: in, lines: make(chan string, 16)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		defer close(p.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			p.lines <- s.Text()
		}
	}()
	p.wait = sync.OnceValue(func() error {
		<-read // cmd.Wait closes the pipe, which would discard unread output.
		return cmd.Wait()
	})
	t.Cleanup(func() {
		p.Signal(os.Kill)
		for range p.lines {
		}
		p.wait()
	})
	return p
}

// Send writes one command. It is safe for concurrent use.
func (p *Peer) Send(format string, args ...any) {
	p.t.Helper()
	if _, err := fmt.Fprintf(p.in, format+"\n", args...); err != nil {
		p.t.Fatalf("cannot send to the peer: %v", err)
	}
}

// Lines returns the responses. The channel is closed when the peer exits.
func (p *Peer) Lines() <-chan string { return p.lines }

// Receive returns the next response. It fails the test if the peer exits or the timeout elapses first.
func (p *Peer) Receive() string {
	p.t.Helper()
	select {
	case line, ok := <-p.lines:
		if !ok {
			p.t.Fatalf("the peer exited without a response: %v", p.wait())
		}
		return line
	case <-time.After(p.timeout):
		p.t.Fatalf("the peer did not respond within %v", p.timeout)
		return ""
	}
}

// Expect fails the test unless the next response is want.
func (p *Peer) Expect(want string) {
	p.t.Helper()
	if got := p.Receive(); got != want {
		p.t.Fatalf("the peer responded %q, want %q", got, want)
	}
}

// ExpectPrefix fails the test unless the next response begins with prefix, and returns the rest.
func (p *Peer) ExpectPrefix(prefix string) string {
	p.t.Helper()
	got := p.Receive()
	rest, ok := strings.CutPrefix(got, prefix)
	if !ok {
		p.t.Fatalf("the peer responded %q, want the prefix %q", got, prefix)
	}
	return rest
}

// Bool sends a command and returns its response, which must be "true" or "false".
func (p *Peer) Bool(format string, args ...any) bool {
	p.t.Helper()
	p.Send(format, args...)
	got := p.Receive()
	if got != "true" && got != "false" {
		p.t.Fatalf("the peer responded %q, want true or false", got)
	}
	return got == "true"
}

// Signal sends a signal. It has no effect on a peer that has exited.
func (p *Peer) Signal(s os.Signal) { p.cmd.Process.Signal(s) }

// Close closes the peer's standard input and returns its exit error. The caller must keep reading Lines if the peer
// writes more. After the timeout Close kills the peer.
func (p *Peer) Close() error {
	p.in.Close()
	defer time.AfterFunc(p.timeout, func() { p.Signal(os.Kill) }).Stop()
	return p.wait()
}
