package redisson_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A peer is a process that takes locks as it is notified: Peer.java, or bePeer with pawl's.
type peer struct {
	side string // "Java" or "Go"
	cmd  *exec.Cmd
	in   io.WriteCloser

	mu      sync.Mutex
	threads []*thread
}

// A thread of a peer does what it is notified in order, and holds what it took.
type thread struct {
	t        *testing.T
	p        *peer
	id       int
	received chan outcome
}

// A lock is a kind and a name; those of a multi-lock are joined by +.
type lock struct{ kind, name string }

// An outcome is what became of one command.
type outcome struct {
	at   time.Time
	what string // "ok", "refused", or what went wrong
	n    int64  // the token, or the number of turns
}

// patience is how long anything may take on a busy machine.
const patience = 2 * time.Minute

// start starts a process whose holds live for ttl and are renewed. It ends with the test.
func start(t *testing.T, s *redistest.Server, side string, ttl time.Duration) *peer {
	t.Helper()
	command := []string{os.Args[0]}
	if side == "Java" {
		command = java.Command().Args
	}
	command = append(command, "127.0.0.1", strconv.Itoa(s.Port()), strconv.FormatInt(ttl.Milliseconds(), 10))
	p := &peer{side: side, cmd: exec.Command(command[0], command[1:]...)}
	p.cmd.Env = append(os.Environ(), peerEnv+"=1")
	p.cmd.Stderr = os.Stderr
	in, err := p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.in = in
	var wg sync.WaitGroup
	wg.Go(func() { p.listen(out) })
	t.Cleanup(func() {
		in.Close() // which ends it
		late := time.AfterFunc(patience, p.kill)
		defer late.Stop()
		wg.Wait()
		if err := p.cmd.Wait(); err != nil && err.Error() != "signal: killed" {
			t.Errorf("%s's process ended with %v", side, err)
		}
	})
	return p
}

// kill is kill -9.
func (p *peer) kill() { p.cmd.Process.Kill() }

// listen hands out what the process says: the time on its monotonic clock, the thread, the outcome. The first line says
// that it is ready.
func (p *peer) listen(out io.Reader) {
	var zero time.Time // of that clock, by the queue that was the quickest to come
	for s := bufio.NewScanner(out); s.Scan(); {
		word := strings.SplitN(s.Text(), " ", 3)
		nanos, err := strconv.ParseInt(word[0], 10, 64)
		if err != nil || len(word) < 3 {
			fmt.Fprintf(os.Stderr, "%s says %q\n", p.side, s.Text())
			continue
		}
		if z := time.Now().Add(-time.Duration(nanos)); zero.IsZero() || z.Before(zero) {
			zero = z
		}
		if word[1] == "main" {
			continue
		}
		o := outcome{at: zero.Add(time.Duration(nanos)), what: word[2]}
		if n, ok := strings.CutPrefix(o.what, "ok "); ok {
			o.what = "ok"
			o.n, _ = strconv.ParseInt(n, 10, 64)
		}
		id, _ := strconv.Atoi(word[1])
		p.mu.Lock()
		th := p.threads[id]
		p.mu.Unlock()
		th.received <- o
	}
}

func (p *peer) thread(t *testing.T) *thread {
	p.mu.Lock()
	defer p.mu.Unlock()
	th := &thread{t, p, len(p.threads), make(chan outcome, 10)}
	p.threads = append(p.threads, th)
	return th
}

// tell gives a command and does not wait. The verbs are lock, try, unlock, force (forceUnlock), and a number of
// milliseconds in which to take turns.
func (th *thread) tell(verb string, l lock) time.Time {
	th.t.Helper()
	at := time.Now()
	if _, err := fmt.Fprintf(th.p.in, "%d %s %s %s\n", th.id, verb, l.kind, l.name); err != nil {
		th.t.Fatalf("%s does not listen: %v", th.p.side, err)
	}
	return at
}

// expect waits for the outcome of the oldest command that has none yet.
func (th *thread) expect(want string) outcome {
	th.t.Helper()
	select {
	case o := <-th.received:
		if o.what != want {
			th.t.Fatalf("%s says %q, want %q", th.p.side, o.what, want)
		}
		return o
	case <-time.After(patience):
		th.t.Fatalf("%s says nothing, want %q", th.p.side, want)
		return outcome{}
	}
}

// do wants the command done.
func (th *thread) do(verb string, l lock) outcome {
	th.t.Helper()
	th.tell(verb, l)
	return th.expect("ok")
}

// refused wants the lock to be another's.
func (th *thread) refused(l lock) {
	th.t.Helper()
	th.tell("try", l)
	th.expect("refused")
}

// waits wants no outcome for a while.
func (th *thread) waits(d time.Duration) {
	th.t.Helper()
	select {
	case o := <-th.received:
		th.t.Fatalf("%s says %q, and should wait", th.p.side, o.what)
	case <-time.After(d):
	}
}
