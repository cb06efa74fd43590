package compat

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// request and response mirror those of testdata/peer.
type request struct {
	Op, Kind, Name, Value string
	Permits               int
	Token                 int64
	Wait, TTL, MinHold    time.Duration
	Lease                 int
	Background            bool
}

type response struct {
	Status string
	Error  string
	Lease  int
	Token  int64
	Value  string
	Ran    bool
	Info   pawl.Info
}

const (
	longTTL = 2 * time.Minute // no lease expires during a test
	// timeout bounds every wait. It is below longTTL, so a waiter that misses a release fails.
	timeout = testkit.Timeout
	// moment is how long a test watches for something that must not happen.
	moment = 100 * time.Millisecond
)

// peer is a running process of testdata/peer. It ends with the test that started it.
type peer struct {
	*tree
	t    *testing.T
	kill func()
	log  string // the file of its standard error
	in   *json.Encoder
	out  *json.Decoder
}

func startPeer(t *testing.T, tr *tree) *peer {
	cmd := exec.Command(tr.peer(t))
	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	must(t, err)
	defer log.Close()
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	testkit.DieWithParent(cmd)
	must(t, cmd.Start())
	p := &peer{tree: tr, t: t, log: log.Name(), in: json.NewEncoder(in), out: json.NewDecoder(out)}
	p.kill = func() {
		cmd.Process.Kill()
		cmd.Wait()
	}
	t.Cleanup(func() {
		p.kill()
		if text, _ := os.ReadFile(log.Name()); t.Failed() && len(text) > 0 {
			t.Logf("standard error of the %s process:\n%s", tr.label, text)
		}
	})
	return p
}

// within returns the same process, reporting to a subtest.
func (p *peer) within(t *testing.T) *peer {
	sub := *p
	sub.t = t
	return &sub
}

// send returns the response to q, whatever its status.
func (p *peer) send(q request) (r response) {
	p.t.Helper()
	must(p.t, p.in.Encode(q))
	if err := p.out.Decode(&r); err != nil {
		p.t.Fatalf("the %s process did not respond to %+v: %v", p.label, q, err)
	}
	return r
}

// do returns the response to a request that must succeed.
func (p *peer) do(q request) response {
	p.t.Helper()
	r := p.send(q)
	if r.Status != "ok" {
		p.t.Fatalf("%s process: %s %s %s: %s %s", p.label, q.Op, q.Kind, q.Name, r.Status, r.Error)
	}
	return r
}

// start begins a request in the background; result returns its response.
func (p *peer) start(q request) {
	p.t.Helper()
	q.Background = true
	p.send(q)
}

func (p *peer) result() response {
	p.t.Helper()
	return p.do(request{Op: "result", Wait: 2 * timeout})
}

// pending fails the test if the background request ends within a moment.
func (p *peer) pending(why string) {
	p.t.Helper()
	switch r := p.send(request{Op: "result", Wait: moment}); r.Status {
	case "pending":
	case "ok":
		p.t.Fatalf("VIOLATION: the %s process went ahead although %s", p.label, why)
	default:
		p.t.Fatalf("the %s process did not wait: %s", p.label, r.Error)
	}
}

func (p *peer) lock(kind, name string) response {
	p.t.Helper()
	return p.do(request{Op: "lock", Kind: kind, Name: name, Value: p.label, Wait: timeout})
}

func (p *peer) unlock(held response) {
	p.t.Helper()
	p.do(request{Op: "unlock", Lease: held.Lease})
}

// refused fails the test unless the lock is reported as held. It repeats a TryLock that a slow server did not respond to.
func (p *peer) refused(kind, name string) {
	p.t.Helper()
	try := request{Op: "lock", Kind: kind, Name: name}
	r := p.send(try)
	for end := time.Now().Add(timeout); strings.Contains(r.Error, "does not respond") && time.Now().Before(end); {
		r = p.send(try)
	}
	switch r.Status {
	case "held":
	case "ok":
		p.t.Fatalf("VIOLATION: the %s process acquired %s %q, which the other version holds", p.label, kind, name)
	default:
		p.t.Fatalf("%s process: %s %q: got %s, want ErrHeld", p.label, kind, name, r.Error)
	}
}

// eachDirection runs f twice: with the release as the first version, and as the second.
func eachDirection(t *testing.T, old *tree, f func(t *testing.T, first, second *tree)) {
	now := workingTree(t)
	t.Run("old-new", func(t *testing.T) { f(t, old, now) })
	t.Run("new-old", func(t *testing.T) { f(t, now, old) })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
