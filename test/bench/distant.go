package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file measures a process that is farther from a SQL server than another one, which loops on the same name.

const (
	distantWork   = 2 * time.Millisecond // of the near process
	distantLength = 3 * time.Second      // for which calls begin, and the deadline of each
	distantPause  = 50 * time.Millisecond
)

var distantRoundTrips = []time.Duration{2 * time.Millisecond, 20 * time.Millisecond}

// distantClients are the clients of that measurement, by backend.
var distantClients = map[string][]string{
	"postgres":  {"pawl", "pg_advisory_lock"},
	"mysql-8.4": {"pawl", "GET_LOCK"},
}

// The figures of the distant process, in milliseconds. fleetLeases is that of the near one.
const distantMedian, distantLongest = "median wait", "longest wait"

// A distantGroup has the results of one backend at one round trip, by client.
type distantGroup struct {
	backend   *backend
	roundTrip time.Duration
	found     map[string]figures
}

func (r *report) measureDistant(ctx context.Context, o *options, plan *bench.Plan) error {
	for _, kind := range o.kinds("all") {
		clients := slices.DeleteFunc(slices.Clone(distantClients[kind]), func(c string) bool { return !selected(c, list(o.clients)) })
		if len(clients) == 0 {
			continue
		}
		if err := r.measureDistantOn(ctx, kind, clients, plan.Progress); err != nil {
			return fmt.Errorf("a distant process on %s: %w", kind, err)
		}
	}
	return nil
}

func (r *report) measureDistantOn(ctx context.Context, kind string, clients []string, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	started, err := launch(s, []string{kind}, setup{durable: true, delay: time.Millisecond}, say)
	if err != nil {
		return err
	}
	b := started[0]
	for _, roundTrip := range distantRoundTrips {
		if err := b.setDelay(roundTrip/2, roundTrip/2); err != nil {
			return err
		}
		g := distantGroup{b, roundTrip, map[string]figures{}}
		rounds := map[string][]figures{}
		for _, client := range slices.Repeat(clients, r.rounds) {
			found, err := besideLoop(ctx, openers[client], b.directURL, b.url)
			if err != nil {
				return fmt.Errorf("%s: %w", client, err)
			}
			rounds[client] = append(rounds[client], found)
			g.found[client] = medians(rounds[client])
		}
		r.distant = append(r.distant, g)
	}
	return nil
}

// besideLoop measures one round with new clients.
func besideLoop(ctx context.Context, open bench.Opener, nearURL, distantURL string) (found figures, err error) {
	err = meter{open: open, url: nearURL}.withClients(ctx, 1, 1, func(ctx context.Context, near []*bench.Session) error {
		return meter{open: open, url: distantURL}.withClients(ctx, 1, 1, func(ctx context.Context, distant []*bench.Session) error {
			run := &distantRun{name: newName()}
			found, err = run.measure(ctx, near[0], distant[0])
			return err
		})
	})
	return found, err
}

// A distantRun is two processes on one name.
type distantRun struct {
	name    string
	holders atomic.Int32
}

func (r *distantRun) measure(ctx context.Context, near, distant *bench.Session) (figures, error) {
	var stop atomic.Bool
	var loop sync.WaitGroup
	var loopErr error
	leases := 0
	began := time.Now()
	loop.Go(func() {
		for ; loopErr == nil && !stop.Load(); leases++ {
			_, loopErr = r.cycle(ctx, near, distantWork)
		}
	})
	waits, err := r.call(ctx, distant)
	stop.Store(true)
	loop.Wait()
	if err := errors.Join(err, loopErr); err != nil {
		return nil, err
	}
	return figures{
		distantMedian:  median(waits).Seconds() * 1000,
		distantLongest: slices.Max(waits).Seconds() * 1000,
		fleetLeases:    float64(leases) / time.Since(began).Seconds(),
	}, nil
}

// call returns the waits of the distant process, including one that its deadline has ended.
func (r *distantRun) call(ctx context.Context, s *bench.Session) (waits []time.Duration, err error) {
	random := rand.New(rand.NewPCG(1, 0))
	for end := time.Now().Add(distantLength); time.Now().Before(end); {
		time.Sleep(distantPause + time.Duration(random.Int64N(int64(distantPause))))
		call, cancel := context.WithTimeout(ctx, distantLength)
		wait, err := r.cycle(call, s, 0)
		cancel()
		if err != nil && (wait < distantLength || errors.Is(err, errTwoHolders)) {
			return nil, err
		}
		waits = append(waits, wait)
	}
	return waits, nil
}

// cycle acquires the name, works and releases it. It returns the time of Lock.
func (r *distantRun) cycle(ctx context.Context, s *bench.Session, work time.Duration) (time.Duration, error) {
	began := time.Now()
	lease, err := s.Lock(ctx, r.name)
	wait := time.Since(began)
	if err != nil {
		return wait, err
	}
	if r.holders.Add(1) > 1 {
		err = errTwoHolders
	}
	time.Sleep(work)
	r.holders.Add(-1)
	return wait, errors.Join(err, lease.Unlock())
}

func (r *report) distantTable() string {
	t := newTable("backend, round trip", "client", distantMedian, distantLongest, "near process: leases/s")
	for _, g := range r.distant {
		title := g.backend.title + ", " + milliseconds(g.roundTrip)
		t.addGroup(title, distantClients[g.backend.kind], func(client string, i int) figure {
			found, ok := g.found[client]
			if !ok {
				return noFigure
			}
			wait := func(name string) figure { return figure{fmt.Sprintf("%.0f ms", found[name]), -found[name], true} }
			leases := figure{fmt.Sprintf("%.0f", found[fleetLeases]), found[fleetLeases], true}
			return []figure{wait(distantMedian), wait(distantLongest), leases}[i]
		})
	}
	return t.String()
}
