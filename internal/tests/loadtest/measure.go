package loadtest

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const (
	Clients  = 3
	Rate     = 10              // calls a second, of all clients together
	Deadline = 3 * time.Second // of a call

	capacity     = 30               // as a multiple of the load before the fault
	settlingTime = 3 * time.Second  // after which the load is steady
	baselineTime = 5 * time.Second  // for which the load before the fault is measured
	samples      = 15               // of the sessions and goroutines in a period
	servedInARow = 5 * Rate         // calls that show that service has returned
	maxRecovery  = 90 * time.Second // after which service counts as not having returned
)

// Backend is a backend whose clients' requests and connections pass through one [Model].
type Backend struct {
	// Open returns a client, like that of another process.
	Open func() Client

	// Disconnect and Refuse begin the faults of those names. A backend that has no such fault leaves the field nil.
	Disconnect, Refuse func() (end func())

	http *HTTPServer // nil unless the backend is from HTTPServer.Backend
}

// Client is pawl, or a peer to compare it with.
type Client struct {
	Cycle func(ctx context.Context, name string) error // acquires a free name and releases it
	Lease *pawl.Lease                                  // held during the whole run; nil for a peer
}

// Pawl returns a client with the default options over d. It is closed when the test ends.
func Pawl(t testing.TB, d driver.Driver) Client {
	t.Helper()
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { locks.Close() })
	lease, err := locks.Mutex(rand.Text()).Lock(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lease.Unlock() })
	cycle := func(ctx context.Context, name string) error {
		return locks.Mutex(name).Do(ctx, func(context.Context) error { return nil })
	}
	return Client{Cycle: cycle, Lease: lease}
}

// Load is what all clients of a run together caused in one period.
type Load struct {
	Requests, Connections float64 // sent and opened for each call, on average
	Sessions              float64 // open, on average
	Goroutines            float64 // likewise, of the process without its proxies: in real time, of all runs together
	Served                float64 // the share of the calls that succeeded
}

func (l Load) String() string {
	return fmt.Sprintf("%.1f requests and %.2f new connections for a call, %.0f sessions, %.0f goroutines, %.0f %% served",
		l.Requests, l.Connections, l.Sessions, l.Goroutines, 100*l.Served)
}

// Result is the result of one run.
type Result struct {
	Before     Load
	During     [3]Load       // the periods from the start of the fault
	Recovered  bool          // service has returned after those periods
	Recovery   time.Duration // from their end until the last call failed
	LastErr    error         // of that call
	LostLeases []error
}

// Measure has clients of b lock new names at a steady rate, gives the model five times the capacity that they use, and
// injects a fault for three periods. It returns once service has returned, or should have.
func Measure(m *Model, b Backend, f Fault, period time.Duration) Result {
	r := &run{model: m, id: rand.Text()}
	for range Clients {
		r.clients = append(r.clients, b.Open())
	}
	return r.measure(b, f, period)
}

// run is the state of one Measure.
type run struct {
	model   *Model
	id      string // begins its names
	clients []Client
	calls   sync.WaitGroup

	started, served atomic.Int64

	mu       sync.Mutex
	inARow   int // calls that have succeeded since the last failure
	failedAt time.Time
	lastErr  error
}

func (r *run) measure(b Backend, f Fault, period time.Duration) (result Result) {
	calling, stop := context.WithCancel(context.Background())
	r.calls.Go(func() { r.callUntil(calling) })
	time.Sleep(settlingTime)
	result.Before = r.observe(time.Now().Add(baselineTime))
	cost := float64(time.Second) / (capacity * Rate * result.Before.Requests)
	r.model.update(func() { r.model.cost = time.Duration(cost) })

	end := f.begin(r.model, b, time.Duration(len(result.During))*period)
	began := time.Now()
	for i := range result.During {
		result.During[i] = r.observe(began.Add(time.Duration(i+1) * period))
	}
	end()

	ended := time.Now()
	for !result.Recovered && time.Since(ended) < maxRecovery {
		time.Sleep(time.Second)
		result.Recovered = r.serves()
	}
	stop()
	r.calls.Wait()
	r.model.update(func() { r.model.cost = 0 }) // Close need not wait for a collapsed server.
	result.Recovery, result.LastErr = max(r.failedAt.Sub(ended), 0), r.lastErr
	for _, c := range r.clients {
		if c.Lease != nil && c.Lease.Err() != nil {
			result.LostLeases = append(result.LostLeases, c.Lease.Err())
		}
	}
	return result
}

// callUntil starts calls at the steady rate until ctx ends. It does nothing else, so that nothing delays it.
func (r *run) callUntil(ctx context.Context) {
	for next := time.Now(); task.Sleep(ctx, time.Until(next)); next = next.Add(time.Second / Rate) {
		n := r.started.Add(1)
		client, name := r.clients[int(n)%len(r.clients)], fmt.Sprint(r.id, "-", n)
		r.calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), Deadline)
			defer cancel()
			r.record(client.Cycle(ctx, name))
		})
	}
}

// observe returns the load from now until end.
func (r *run) observe(end time.Time) (l Load) {
	m, step := r.model, time.Until(end)/samples
	var requests, connections int
	m.update(func() { requests, connections = m.requests, m.connections })
	started, served := r.started.Load(), r.served.Load()
	for left := time.Duration(samples); left > 0; left-- { // each in the middle of its step
		time.Sleep(time.Until(end.Add(step/2 - left*step)))
		m.update(func() { l.Sessions += float64(m.sessions) / samples })
		l.Goroutines += float64(runtime.NumGoroutine()-testkit.ProxyGoroutines()) / samples
	}
	time.Sleep(time.Until(end))
	calls := float64(max(r.started.Load()-started, 1))
	m.update(func() {
		l.Requests = float64(m.requests-requests) / calls
		l.Connections = float64(m.connections-connections) / calls
	})
	l.Served = float64(r.served.Load()-served) / calls
	return l
}

func (r *run) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.inARow, r.failedAt, r.lastErr = 0, time.Now(), err
		return
	}
	r.inARow++
	r.served.Add(1)
}

func (r *run) serves() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inARow >= servedInARow
}
