package metrics_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
	pawlotel "github.com/pawl-lock/pawl/otel"
)

// fleet is some replicas and a web UI on one backend, in fake time.
type fleet struct {
	sync.WaitGroup
	t       *testing.T
	ctx     context.Context
	backend *memlock.Driver
	losses  atomic.Int64 // the lost leases of the replicas, except by Close

	mu      sync.Mutex
	failure error // of every request, during an outage
	drivers map[*pawl.Client]*memlock.Driver
	targets []http.Handler // by instance; nil if the process has ended
}

var errRefused = fmt.Errorf("connection refused: %w", driver.ErrNotDone)

// connect returns a new client without metrics.
func (f *fleet) connect() *pawl.Client {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.backend.Share()
	d.Break(f.failure)
	c := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	f.drivers[c] = d
	return c
}

// replica returns a new client whose metrics are scraped.
func (f *fleet) replica() *pawl.Client { return f.startProcess().client }

// process is a replica that can fail on its own.
type process struct {
	client   *pawl.Client
	driver   *memlock.Driver
	instance int
}

func (f *fleet) startProcess() process {
	f.mu.Lock()
	instance := len(f.targets)
	f.targets = append(f.targets, nil)
	f.mu.Unlock()
	return f.startAs(instance)
}

// startAs starts a process under the address of an instance, whose counters then begin again.
func (f *fleet) startAs(instance int) process {
	registry := prometheus.NewRegistry()
	reader, err := exporter.New(exporter.WithRegisterer(registry), exporter.WithoutScopeInfo())
	f.check(err)
	meters := metric.NewMeterProvider(metric.WithReader(reader))
	plain := f.connect()
	counting := plain.With(pawl.Options{Group: "shop", OnEvent: f.countLoss})
	observed := pawlotel.Observe(counting, &pawlotel.Options{MeterProvider: meters})
	f.t.Cleanup(func() { observed.Close() }) // Without a reference, the garbage collector would remove its gauges.
	f.mu.Lock()
	defer f.mu.Unlock()
	f.targets[instance] = promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	return process{observed, f.drivers[plain], instance}
}

func (f *fleet) countLoss(e pawl.Event) {
	lost, ok := errors.AsType[*pawl.LostError](e.Err)
	if ok && e.Op == pawl.Lost && lost.Reason != pawl.Closing {
		f.losses.Add(1)
	}
}

// exit ends a process.
func (f *fleet) exit(p process) {
	p.client.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.targets[p.instance] = nil
}

func (f *fleet) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Error(err)
	}
}

func (f *fleet) sleep(d time.Duration) { task.Sleep(f.ctx, d) }

// after calls do after d.
func (f *fleet) after(d time.Duration, do func()) {
	f.Go(func() {
		if task.Sleep(f.ctx, d) {
			do()
		}
	})
}

// outage makes the backend fail for everybody, and returns when it works again.
func (f *fleet) outage(lasts time.Duration) {
	f.setFailure(errRefused)
	f.sleep(lasts)
	f.setFailure(nil)
}

func (f *fleet) setFailure(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = err
	for _, d := range f.drivers {
		d.Break(err)
	}
}

func (f *fleet) hold(c *pawl.Client, name string) *pawl.Lease {
	return take(f.t, f.ctx, c.Mutex(name))
}

// loseLease acquires a lock, which is force-released at once.
func (f *fleet) loseLease(c *pawl.Client) *pawl.Lease {
	l := f.hold(c, "migration")
	f.backend.Expire("migration")
	f.sleep(time.Second)
	l.Unlock()
	return l
}

// request acquires and releases a lock, with the deadline of a request.
func (f *fleet) request(c *pawl.Client, name string) {
	c.With(pawl.Options{Wait: 2 * time.Second}).Mutex(name).Do(f.ctx, working(0))
}

// requests makes a request every few seconds.
func (f *fleet) requests(c *pawl.Client, name string) {
	f.every(5*time.Second, func() { f.request(c, name) })
}

func (f *fleet) try(m pawl.Locker) {
	l, err := m.TryLock(f.ctx)
	if err == nil {
		l.Unlock()
	}
}

// tries tries a lock every few seconds.
func (f *fleet) tries(m pawl.Locker) {
	f.every(5*time.Second, func() { f.try(m) })
}

func (f *fleet) lead(c *pawl.Client) {
	f.Go(func() { c.Election("leader").Run(f.ctx, "", hang) })
}

// every calls do repeatedly, each time after a pause.
func (f *fleet) every(pause time.Duration, do func()) {
	f.Go(func() {
		for task.Sleep(f.ctx, pause) {
			do()
		}
	})
}

// once has three replicas call a Once whose function takes d.
func (f *fleet) once(d time.Duration) {
	for range 3 {
		c := f.replica()
		f.Go(func() {
			pawl.Once(f.ctx, c, "migration", time.Hour, func(ctx context.Context) (int, error) {
				return 0, working(d)(ctx)
			})
		})
	}
}

func (f *fleet) schedule(c *pawl.Client, period time.Duration, fn func(context.Context) error) {
	f.Go(func() { c.Schedule("report", period).Run(f.ctx, fn) })
}

// working returns a function that takes d.
func working(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		task.Sleep(ctx, d)
		return ctx.Err()
	}
}
