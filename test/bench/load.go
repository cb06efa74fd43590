package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

const (
	arrivalRate    = 200         // callers a second, in all processes together
	callerTimeout  = time.Second // how long each of them waits
	busyGoroutines = 8           // of a process that loops on a name
	loadWarmup     = 2 * time.Second
)

// In the replicaScenarios, the replicas of a service are close to their Redis, and get twice as many calls as the lock
// can serve. Among many replicas, each has at most one waiter.
const (
	replicaWork = 100 * time.Millisecond
	httpWork    = 40 * time.Millisecond // instead, over HTTP
)

// A demand is the way in which callers use a lock.
type demand int

const (
	deadlineForWait demand = iota // they arrive at a fixed rate, with a deadline for the wait
	deadlineForWork               // the same, and the deadline also covers the work
	cancelledWait                 // they arrive at a fixed rate, and are cancelled without a deadline
	cancelledWork                 // the same, and the cancellation also ends the work
	httpRequests                  // the same as requests over HTTP, whose clients disconnect: see load_http.go
	looping                       // busyGoroutines of each process loop without a deadline
	loopingButFirst               // the same, but the first process has a single goroutine
	loopingAlone                  // the same, but each process has a single goroutine
)

// cancels reports whether callers leave without a deadline.
func (d demand) cancels() bool { return d == cancelledWait || d == cancelledWork || d == httpRequests }

// A scenario is one kind of load on one name. Each of its processes is an independent client.
type scenario struct {
	name      string
	demand    demand
	processes int
	length    time.Duration // of the measurement, after loadWarmup
}

// A process can keep a lock for a quarter of a second. The lengths let each process acquire it often enough that one
// acquisition more or less hardly changes a figure.
var (
	overloadOne       = scenario{"overload-1", deadlineForWait, 1, 4 * time.Second}
	overloadThree     = scenario{"overload-3", deadlineForWait, 3, 4 * time.Second}
	overloadWork      = scenario{"overload-work", deadlineForWork, 3, 4 * time.Second}
	overloadWait      = scenario{"overload-cancelled-wait", cancelledWait, 3, 4 * time.Second}
	overloadCancelled = scenario{"overload-cancelled", cancelledWork, 3, 4 * time.Second}
	busyFour          = scenario{"busy-4", looping, 4, 14 * time.Second}
	busyTwenty        = scenario{"busy-20", looping, 20, 14 * time.Second}
	busySingle        = scenario{"busy-single", loopingButFirst, 5, 8 * time.Second}
	busyNew           = scenario{"busy-20-new", looping, 20, 8 * time.Second} // the clients have made no call before
	replicasHTTP      = scenario{"replicas-http", httpRequests, 2, 10 * time.Second}

	overloadScenarios = []scenario{overloadOne, overloadThree, overloadWork, overloadWait, overloadCancelled}
	busyScenarios     = []scenario{busyFour, busyTwenty, busySingle}
	replicaScenarios  = []scenario{
		{"replicas-3", deadlineForWork, 3, 20 * time.Second},
		{"replicas-20", deadlineForWork, 20, 20 * time.Second},
		{"replicas-50", deadlineForWork, 50, 20 * time.Second},
		replicasHTTP,
	}
)

func (s scenario) hasReplicas() bool { return slices.Contains(replicaScenarios, s) }

// replicaWork returns how long the work takes in one of the replicaScenarios.
func (s scenario) replicaWork() time.Duration {
	if s.demand == httpRequests {
		return httpWork
	}
	return replicaWork
}

// gap returns the time between two callers that arrive at a fixed rate.
func (s scenario) gap() time.Duration {
	if s.hasReplicas() {
		return s.replicaWork() / 2
	}
	return time.Second / arrivalRate
}

// A loadRun is one scenario in progress.
type loadRun struct {
	scenario
	lockName string
	sessions []*bench.Session
	work     *echo
	holders  atomic.Int32

	mu  sync.Mutex
	log loadLog
}

// runScenario runs a scenario with new clients, and returns what happened.
func (m meter) runScenario(ctx context.Context, s scenario) (*loadLog, error) {
	work, err := startEcho(m.rtt / 2)
	if err != nil {
		return nil, err
	}
	defer work.close()
	r := &loadRun{scenario: s, lockName: newName(), sessions: make([]*bench.Session, s.processes), work: work}
	defer r.closeSessions()
	setup, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = inParallel(s.processes, func(i int) error {
		session, err := m.open(setup, m.url, bench.Case{Kind: bench.Cycles, Goroutines: busyGoroutines, Processes: 1})
		if err != nil {
			return err
		}
		r.sessions[i] = session
		if s == busyNew {
			return nil
		}
		return inParallel(2, func(int) error { return lockAndUnlock(setup, session, newName()) })
	})
	if err != nil {
		return nil, err
	}
	r.run(ctx)
	return &r.log, ctx.Err()
}

func (r *loadRun) closeSessions() {
	var closing sync.WaitGroup
	for _, s := range r.sessions {
		if s != nil {
			closing.Go(func() { s.Close() })
		}
	}
	closing.Wait()
}

// run applies the load until the measurement is over, cancels the callers that remain, and waits for them.
func (r *loadRun) run(ctx context.Context) {
	from := time.Now().Add(loadWarmup)
	r.log = loadLog{processes: r.processes, from: from, to: from.Add(r.length)}
	ctx, stop := cancelAfter(ctx, loadWarmup+r.length)
	defer stop()
	callOnce := r.callOnce
	if r.demand == httpRequests {
		service := r.startService()
		defer service.close()
		callOnce = service.request
	}
	var running sync.WaitGroup
	defer running.Wait()
	if r.demand == looping || r.demand == loopingButFirst || r.demand == loopingAlone {
		for process := range r.processes {
			goroutines := busyGoroutines
			if r.demand == loopingAlone || process == 0 && r.demand == loopingButFirst {
				goroutines = 1
			}
			for range goroutines {
				running.Go(func() { r.loop(ctx, process) })
			}
		}
		return
	}
	began := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * r.gap())))
		running.Go(func() { callOnce(ctx, i%r.processes) })
	}
}

// cancelAfter is context.WithTimeout without a deadline that the lock could read.
func cancelAfter(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	timer := time.AfterFunc(d, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

func (r *loadRun) loop(ctx context.Context, process int) {
	for ctx.Err() == nil {
		c, err := r.call(ctx, ctx, process)
		r.record(c)
		if err != nil {
			r.recordFailure(err)
			r.work.roundTrip(ctx) // as a backoff
		}
	}
}

// callOnce is a caller that leaves after callerTimeout.
func (r *loadRun) callOnce(ctx context.Context, process int) {
	withTimeout := context.WithTimeout
	if r.demand.cancels() {
		withTimeout = cancelAfter
	}
	wait, cancel := withTimeout(ctx, callerTimeout)
	defer cancel()
	work := ctx
	if r.demand == deadlineForWork || r.demand == cancelledWork {
		work = wait
	}
	c, err := r.call(wait, work, process)
	r.record(c)
	r.recordUnexpected(err)
}

// recordUnexpected records the error of a caller that leaves, unless it says only that the caller has left.
func (r *loadRun) recordUnexpected(err error) {
	cancelled := r.demand.cancels() && errors.Is(err, context.Canceled) && !errors.Is(err, pawl.ErrUnavailable)
	if err != nil && !errors.Is(err, pawl.ErrHeld) && !cancelled {
		r.recordFailure(err)
	}
}

// call acquires the lock within wait, works within work, and releases. It returns the error of Lock or Unlock.
func (r *loadRun) call(wait, work context.Context, process int) (lockCall, error) {
	c := lockCall{process: process, began: time.Now()}
	l, err := r.sessions[process].Lock(wait, r.lockName)
	c.returned = time.Now()
	if err == nil {
		c.overlapped = r.holders.Add(1) > 1
		c.served = r.work.roundTrip(work) == nil
		c.held = time.Since(c.returned)
		r.holders.Add(-1)
		err = l.Unlock()
	}
	return c, err
}

// record adds a call to the log, and returns its index.
func (r *loadRun) record(c lockCall) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.calls = append(r.log.calls, c)
	return len(r.log.calls) - 1
}

// recordFailure records an error, unless the end of the run may have caused it.
func (r *loadRun) recordFailure(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().Before(r.log.to) {
		r.log.failures = append(r.log.failures, err)
	}
}
