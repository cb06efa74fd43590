package sim

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
	"github.com/pawl-lock/pawl/redlock"
)

const (
	// warmUp is how long the servers have run before a program starts. A new Redlock grants nothing for a TTL.
	warmUp = 40 * time.Second
	// coolDown lets the last delayed message arrive.
	coolDown = 2 * time.Minute
	// slack is by how much a call may exceed a time limit. Unlock tries for at least 100 ms.
	slack = 120 * time.Millisecond
)

// world is the environment of one run.
type world struct {
	program *workload.Program
	backend *backend
	detail  detail
	runner  *workload.Runner
	servers []server
	votes   *votes // nil unless the members of a quorum record them

	mu       sync.Mutex
	ledgers  []*ledger
	links    []*link
	active   []*workload.Fault // that affect messages now
	requests int
	tokens   quorumTokens

	logMu sync.RWMutex // the overlay switches goroutines only at a Mutex, and logging must not change a run
	log   []string
}

// detail says how much a run logs.
type detail int

const (
	logNothing  detail = iota
	logCalls           // and faults
	logMessages        // and what the servers did with them
	logKeys            // of Redis, after each request
)

// result is the outcome of a run.
type result struct {
	violations      []workload.Violation
	calls, requests int
	waited, excused time.Duration // see workload.Waiting
	log             []string
}

// run executes a program in a new bubble.
func run(t *testing.T, b *backend, p *workload.Program, level detail) (r result) {
	w := &world{program: p, backend: b, detail: level}
	cryptotest.SetGlobalRandom(t, p.Seed)
	var history *workload.History
	var leaks []workload.Violation
	defer func() {
		if v := recover(); v != nil { // of synctest, if goroutines remain blocked
			leaks = append(leaks, workload.Violation{Check: "goroutine-leak", Text: fmt.Sprint(v)})
			w.addLog(allStacks())
		}
		r = result{violations: leaks, requests: w.requests, log: w.log}
		if history != nil {
			r.violations = slices.Concat(workload.Check(history), w.checkHolds(history), leaks)
			r.calls = len(history.Calls)
			r.waited, r.excused = workload.Waiting(history)
		}
	}()
	stop := seedRuntime(p.Seed)
	defer stop()
	synctest.Test(t, func(*testing.T) {
		w.startServers()
		time.Sleep(warmUp)
		w.newRunner()
		w.runner.Run()
		leaks = w.findLeaks()
		history = w.runner.Close()
		time.Sleep(coolDown)
	})
	return r
}

func (w *world) startServers() {
	for i := range w.program.Servers {
		w.servers = append(w.servers, w.backend.newServer(w, i))
	}
	if w.backend.quorum && is[memoryServer](w.servers[0]) {
		w.votes = newVotes(w)
	}
}

func (w *world) newRunner() {
	traits := w.backend.traits(w.program)
	traits.Quorum = w.backend.quorum
	traits.UnevenLatency = w.program.Has(unevenLatency)
	traits.Slack = slack
	var log func(string)
	if w.detail > logNothing {
		log = w.addLog
	}
	w.runner = workload.NewRunner(w.program, traits, w, log)
}

// Open implements workload.Environment.
func (w *world) Open(p *workload.Process) driver.Driver {
	l := newLedger(w, p, w.connect(p))
	w.update(func() { w.ledgers = append(w.ledgers, l) })
	return l.asDriver()
}

// connect returns the real driver of a new process.
func (w *world) connect(p *workload.Process) driver.Driver {
	var members []driver.Driver
	for i, s := range w.servers {
		members = append(members, s.connect(w.newLink(p, i)))
	}
	if w.backend.quorum {
		return redlock.New(members, &redlock.Options{MaxTTL: w.program.MaxTTL()})
	}
	return members[0]
}

func (w *world) newLink(p *workload.Process, server int) *link {
	l := &link{world: w, process: p, server: server, latency: w.program.Latency.Std()}
	l.random = rand.New(rand.NewPCG(w.program.Seed, uint64(p.ID<<8|server)))
	if w.program.Has(unevenLatency) {
		l.latency /= time.Duration(1 << l.random.IntN(5))
	}
	w.update(func() { w.links = append(w.links, l) })
	return l
}

// linksOf returns the links of p.
func (w *world) linksOf(p *workload.Process) []*link {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.links), func(l *link) bool { return l.process != p })
}

// update calls f with the mutex held.
func (w *world) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) addLog(line string) {
	w.logMu.Lock()
	defer w.logMu.Unlock()
	w.log = append(w.log, line)
}

func allStacks() string {
	buffer := make([]byte, 1<<18)
	return string(buffer[:runtime.Stack(buffer, true)])
}
