package spec

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// site is a backend in fake time, and processes that each run many jobs.
type site struct {
	*testing.T
	backend  *memlock.Driver
	operator *pawl.Client
	epoch    time.Time

	ctx     context.Context // of all jobs
	jobs    sync.WaitGroup
	servers []*server

	mu   sync.Mutex
	runs map[string][]time.Time // the starts of the runs, by job and tick
}

// server is one process of a site. Its link is a model of a client library with a pool of connections.
type server struct {
	*memlock.Driver
	faulty testkit.Faulty
	locks  *pawl.Client

	roundTrip   atomic.Int64
	connections chan struct{}                                                // nil: no limit, as with a client that pipelines
	fault       atomic.Pointer[func(ctx context.Context, name string) error] // may fail a request before it is sent

	requests, jobReads     atomic.Int64 // jobReads leaves out the entry that all jobs share
	inFlight, mostInFlight atomic.Int64
}

func withSite(t *testing.T, test func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		s := &site{T: t, backend: memlock.New(), epoch: time.Now().UTC(), ctx: ctx, runs: map[string][]time.Time{}}
		s.operator = s.addServer(0).locks
		defer func() {
			stop()
			s.jobs.Wait()
			for _, p := range s.servers {
				p.locks.Close()
			}
			time.Sleep(time.Minute) // for the requests that are on their way
		}()
		test(s)
	})
}

// addServer starts a process with the given number of connections, or without a limit if that is 0.
func (s *site) addServer(connections int) *server {
	p := &server{Driver: s.backend.Share()}
	if connections > 0 {
		p.connections = make(chan struct{}, connections)
	}
	p.faulty = testkit.WithFault(p.Driver, func(ctx context.Context, c testkit.Call) error {
		return p.send(ctx, c.Request.Name+c.Hold.Name, c.Send)
	})
	p.locks = pawl.New(p).With(pawl.Options{Holder: fmt.Sprint("server-", len(s.servers)), Logger: slog.New(slog.DiscardHandler)})
	s.servers = append(s.servers, p)
	return p
}

// noted returns fn, whose starts the site notes for job.
func (s *site) noted(job string, fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		s.mu.Lock()
		key := fmt.Sprint(job, "@", pawl.Tick(ctx).Sub(s.epoch))
		s.runs[key] = append(s.runs[key], time.Now())
		s.mu.Unlock()
		return fn(ctx)
	}
}

// run lets p run the jobs PREFIX0 to PREFIXn-1.
func (s *site) run(p *server, prefix string, n int, period time.Duration, fn func(context.Context) error) {
	for i := range n {
		name := fmt.Sprint(prefix, i)
		s.jobs.Go(func() {
			if err := p.locks.Schedule(name, period).Run(s.ctx, s.noted(name, fn)); s.ctx.Err() == nil {
				s.Error(err)
			}
		})
	}
}

// starts returns when the runs of a tick have started. The tick counts from the epoch.
func (s *site) starts(job string, tick time.Duration) []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[fmt.Sprint(job, "@", tick)]
}

// wantRuns checks how often each of the jobs PREFIX0 to PREFIXn-1 has started a tick.
func (s *site) wantRuns(prefix string, n int, tick time.Duration, runs int) {
	s.Helper()
	var fewer, more int
	for i := range n {
		switch got := len(s.starts(fmt.Sprint(prefix, i), tick)); {
		case got < runs:
			fewer++
		case got > runs:
			more++
		}
	}
	if fewer+more > 0 {
		s.Errorf("%sof %d jobs, %d have fewer than %d runs of the tick %v, and %d have more", testkit.ViolationIf(more > 0), n,
			fewer, runs, tick, more)
	}
}

func (s *site) until(offset time.Duration) { synctest.Sleep(time.Until(s.epoch.Add(offset))) }

// failingUntil returns a job that fails before a time after the epoch.
func (s *site) failingUntil(offset time.Duration) func(context.Context) error {
	return func(context.Context) error {
		if time.Since(s.epoch) < offset {
			return errNoPaper
		}
		return nil
	}
}

// setFault applies f to each request for a name that contains part. A nil f removes the fault.
func (p *server) setFault(part string, f func(context.Context) error) {
	p.fault.Store(new(func(ctx context.Context, name string) error {
		if f == nil || !strings.Contains(name, part) {
			return nil
		}
		return f(ctx)
	}))
}

// failWith returns a fault that fails at once.
func failWith(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

// send carries one request. It keeps its connection for the round trip, even if its caller has left.
func (p *server) send(ctx context.Context, name string, request func(context.Context) error) error {
	p.requests.Add(1)
	n := p.inFlight.Add(1)
	defer p.inFlight.Add(-1)
	for most := p.mostInFlight.Load(); n > most && !p.mostInFlight.CompareAndSwap(most, n); {
		most = p.mostInFlight.Load()
	}

	if f := p.fault.Load(); f != nil {
		if err := (*f)(ctx, name); err != nil {
			return err
		}
	}
	roundTrip := time.Duration(p.roundTrip.Load())
	if roundTrip == 0 {
		return request(ctx)
	}

	if p.connections != nil {
		select {
		case p.connections <- struct{}{}:
			time.AfterFunc(roundTrip, func() { <-p.connections })
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err := request(ctx)
	if !task.Sleep(ctx, roundTrip) {
		return ctx.Err()
	}
	return err
}

func (p *server) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	return p.faulty.Enter(ctx, r)
}

func (p *server) Renew(ctx context.Context, holds []driver.Hold) []error {
	return p.faulty.Renew(ctx, holds)
}

func (p *server) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return p.faulty.Release(ctx, h, end)
}

func (p *server) Inspect(ctx context.Context, name string) (info driver.Record, err error) {
	err = p.send(ctx, name, func(ctx context.Context) (err error) {
		info, err = p.Driver.Inspect(ctx, name)
		return err
	})
	return info, err
}

func (p *server) Result(ctx context.Context, name string) (r driver.Result, err error) {
	if name != "@job-changes" {
		p.jobReads.Add(1)
	}
	err = p.send(ctx, name, func(ctx context.Context) (err error) {
		r, err = p.Driver.Result(ctx, name)
		return err
	})
	return r, err
}

func (p *server) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return p.send(ctx, name, func(ctx context.Context) error { return p.Driver.PutResult(ctx, name, value, keep) })
}
