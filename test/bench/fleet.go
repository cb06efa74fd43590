package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// This file runs a fleet: many independent clients with few callers each, on one server.

const (
	fleetWork     = 2 * time.Millisecond  // under the lock
	fleetPause    = 10 * time.Millisecond // the longest between two calls of a caller that pauses
	fleetStart    = 3 * time.Second       // in which pools connect, and all callers join their queues at once
	fleetWarmup   = 5 * time.Second       // includes fleetStart
	fleetRound    = 1500 * time.Millisecond
	catalogueSize = 1000

	// fleetConnections limits a client of a peer that needs a connection for each caller.
	fleetConnections = 16
)

// The figures of a fleet. A call includes its release.
const (
	fleetLeases     = "leases/s"
	fleetFirst      = "first seconds" // leases per second during fleetStart
	fleetSessions   = "connections"   // of all clients, at the end of a round
	fleetP99        = "p99 wait"      // of a call, in microseconds
	fleetCommands   = "commands"      // per call
	fleetScripts    = "scripts"       // per call
	fleetWrites     = "writes"        // per call
	fleetServerTime = "server time"   // per call, in microseconds
)

// tryCase names a bench.Case whose sessions make a single attempt in Lock, and return pawl.ErrHeld if that is refused.
// Only the openers of fleetClients know it.
const tryCase = "try"

// A fleetScenario is one kind of load.
type fleetScenario struct {
	name             string
	clients, callers int // callers of each client
	tries, pauses    bool
	noWork           bool
	names            func(*rand.Rand) func() uint64 // returns the sequence of a caller's names
}

var fleetScenarios = []fleetScenario{
	{name: "thin-storm", clients: 50, callers: 1, tries: true, pauses: true, names: oneName},
	{name: "storm", clients: 10, callers: 50, tries: true, pauses: true, names: oneName},
	{name: "queue", clients: 50, callers: 1, names: oneName},
	{name: "catalogue", clients: 10, callers: 16, names: zipfNames},
	{name: "orders", clients: 50, callers: 1, pauses: true, names: newNames},
	poolerScenario,
}

func oneName(*rand.Rand) func() uint64     { return func() uint64 { return 0 } }
func zipfNames(r *rand.Rand) func() uint64 { return rand.NewZipf(r, 1.1, 1, catalogueSize-1).Uint64 }
func newNames(r *rand.Rand) func() uint64  { return r.Uint64 }

var errFleetOverlap = errors.New("VIOLATION: two callers held one name")

// A fleetRun is one client library in one scenario.
type fleetRun struct {
	fleetScenario
	prefix string   // of its names
	held   sync.Map // the names under which a caller works

	mu     sync.Mutex
	waits  []time.Duration // of each call that has returned
	leases int
}

// connect opens the clients of the scenario. The caller closes those that it returns, also after an error.
func (s fleetScenario) connect(ctx context.Context, open bench.Opener, url string) ([]*bench.Session, error) {
	c := bench.Case{Kind: bench.Cycles, Goroutines: min(s.callers, fleetConnections), Processes: 1}
	if s.tries {
		c.Name = tryCase
	}
	var sessions []*bench.Session
	for range s.clients {
		session, err := open(ctx, url, c)
		if err != nil {
			return sessions, err
		}
		sessions = append(sessions, session)
		if err := lockAndUnlock(ctx, session, newName()); err != nil {
			return sessions, err
		}
	}
	return sessions, nil
}

// run warms new clients up, and returns the medians of consecutive rounds. Any error of a call ends it, other than a
// refusal.
func (s fleetScenario) run(ctx context.Context, open bench.Opener, url string, usage usageReader,
	rounds int) (figures, error) {
	sessions, err := s.connect(ctx, open, url)
	defer inParallel(len(sessions), func(i int) error { return sessions[i].Close() })
	if err != nil {
		return nil, err
	}
	var callers sync.WaitGroup
	defer callers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r := &fleetRun{fleetScenario: s, prefix: newName() + "-"}
	began := time.Now()
	for i := range s.clients * s.callers {
		random := rand.New(rand.NewPCG(uint64(i), 0))
		callers.Go(func() { stop(r.loop(ctx, sessions[i%s.clients], random)) })
	}
	cold, err := r.sampleAfter(ctx, fleetStart, usage)
	if err != nil {
		return nil, err
	}
	previous, err := r.sampleAfter(ctx, fleetWarmup-fleetStart, usage)
	if err != nil {
		return nil, err
	}
	var measured []figures
	for range rounds {
		next, err := r.sampleAfter(ctx, fleetRound, usage)
		if err != nil {
			return nil, err
		}
		measured = append(measured, next.since(previous))
		previous = next
	}
	found := medians(measured)
	found[fleetFirst] = cold.since(fleetSample{at: began})[fleetLeases]
	return found, nil
}

// loop is one caller. It returns when ctx ends or a call fails.
func (r *fleetRun) loop(ctx context.Context, s *bench.Session, random *rand.Rand) error {
	nextName := r.names(random)
	for ctx.Err() == nil {
		if r.pauses {
			time.Sleep(time.Duration(random.Int64N(int64(fleetPause))))
		}
		if err := r.call(ctx, s, r.prefix+strconv.FormatUint(nextName(), 36)); err != nil {
			return err
		}
	}
	return nil
}

func (r *fleetRun) call(ctx context.Context, s *bench.Session, name string) error {
	began := time.Now()
	l, err := s.Lock(ctx, name)
	r.record(time.Since(began), err)
	if r.tries && errors.Is(err, pawl.ErrHeld) {
		return nil
	}
	if err != nil {
		return err
	}
	_, overlaps := r.held.LoadOrStore(name, nil)
	if overlaps {
		return errors.Join(errFleetOverlap, l.Unlock())
	}
	if !r.noWork {
		time.Sleep(fleetWork)
	}
	r.held.Delete(name)
	return l.Unlock()
}

func (r *fleetRun) record(wait time.Duration, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waits = append(r.waits, wait)
	if err == nil {
		r.leases++
	}
}

// A fleetSample has the totals of the callers and of the server at one moment.
type fleetSample struct {
	at     time.Time
	waits  []time.Duration
	leases int
	usage  figures
}

func (r *fleetRun) sampleAfter(ctx context.Context, delay time.Duration, usage usageReader) (fleetSample, error) {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	used, err := usage(ctx)
	if ctx.Err() != nil {
		return fleetSample{}, context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return fleetSample{time.Now(), r.waits, r.leases, used}, err
}

// since returns the figures of the time between two samples.
func (s fleetSample) since(first fleetSample) figures {
	waits := slices.Sorted(slices.Values(s.waits[len(first.waits):]))
	if len(waits) == 0 {
		return figures{fleetLeases: 0}
	}
	found := figures{
		fleetLeases: float64(s.leases-first.leases) / s.at.Sub(first.at).Seconds(),
		fleetP99:    float64(waits[len(waits)*99/100].Microseconds()),
	}
	for name, total := range s.usage {
		if name == fleetSessions {
			found[name] = total
		} else {
			found[name] = (total - first.usage[name]) / float64(len(waits))
		}
	}
	return found
}
