package redisson_test

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A peer is a process that acquires and releases locks on command: Peer.java with Redisson, or bePeer with pawl.
type peer struct {
	*testkit.Peer
	side string // "Java" or "Go"

	mu      sync.Mutex
	threads []*thread
}

// A thread of a peer runs its commands in order, and owns the locks that it acquires.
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

// testTimeout is how long anything may take on a busy machine.
const testTimeout = 2 * time.Minute

// start starts a process whose holds live for ttl and are renewed. It ends with the test.
func start(t *testing.T, s *redistest.Server, side string, ttl time.Duration) *peer {
	t.Helper()
	command := []string{os.Args[0]}
	if side == "Java" {
		command = java.Command().Args
	}
	command = append(command, "127.0.0.1", strconv.Itoa(s.Port()), strconv.FormatInt(ttl.Milliseconds(), 10))
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), peerEnv+"=1")
	p := &peer{Peer: testkit.StartPeer(t, cmd, testTimeout), side: side}
	var wg sync.WaitGroup
	wg.Go(p.dispatch)
	t.Cleanup(func() {
		if err := p.Close(); err != nil && err.Error() != "signal: killed" {
			t.Errorf("%s's process ended with %v", side, err)
		}
		wg.Wait()
	})
	return p
}

// kill is kill -9.
func (p *peer) kill() { p.Signal(os.Kill) }

// dispatch passes each response to its thread. A response has the time on the peer's monotonic clock, the thread and
// the outcome. The first one reports that the peer is ready.
func (p *peer) dispatch() {
	var zero time.Time // the zero of that clock, estimated from the response with the least delay
	for line := range p.Lines() {
		word := strings.SplitN(line, " ", 3)
		nanos, err := strconv.ParseInt(word[0], 10, 64)
		if err != nil || len(word) < 3 {
			fmt.Fprintf(os.Stderr, "%s says %q\n", p.side, line)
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

// send gives a command and does not wait. The verbs are lock, try, unlock, force (forceUnlock), and a number of
// milliseconds in which to take turns.
func (th *thread) send(verb string, l lock) time.Time {
	th.t.Helper()
	at := time.Now()
	th.p.Send("%d %s %s %s", th.id, verb, l.kind, l.name)
	return at
}

// expect waits for the outcome of the oldest command that has none yet.
func (th *thread) expect(want string) outcome {
	th.t.Helper()
	select {
	case o := <-th.received:
		if o.what != want {
			th.t.Fatalf("%s%s says %q, want %q", testkit.ViolationIf(want == "refused" && o.what == "ok"), th.p.side, o.what, want)
		}
		return o
	case <-time.After(testTimeout):
		th.t.Fatalf("%s says nothing, want %q", th.p.side, want)
		return outcome{}
	}
}

// do wants the command done.
func (th *thread) do(verb string, l lock) outcome {
	th.t.Helper()
	th.send(verb, l)
	return th.expect("ok")
}

// refused wants the lock to be another's.
func (th *thread) refused(l lock) {
	th.t.Helper()
	th.send("try", l)
	th.expect("refused")
}

// waits wants no outcome for a while.
func (th *thread) waits(d time.Duration) {
	th.t.Helper()
	select {
	case o := <-th.received:
		th.t.Fatalf("%s%s says %q, and should wait", testkit.ViolationIf(o.what == "ok"), th.p.side, o.what)
	case <-time.After(d):
	}
}
