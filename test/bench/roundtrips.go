package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// The round-trip cases of a lock. All but share are times, in round trips.
const (
	caseCycle      = "cycle"      // Lock and Unlock of a new name by an idle client
	caseConcurrent = "concurrent" // the same by 16 goroutines of one client
	caseHandover   = "handover"   // from Unlock to the return of Lock in another client
	caseGap        = "gap"        // how long a name that six clients want is idle between two holders
	caseShare      = "share"      // acquisitions of the least served of those six, relative to an equal share
)

var lockCases = []string{caseCycle, caseConcurrent, caseHandover, caseGap, caseShare}

const (
	// defaultDelay is the one-way delay of the page, and of the targets under load.
	defaultDelay = 10 * time.Millisecond

	concurrentGoroutines = 16
	contenders           = 6
)

// figures are results by the name of their case.
type figures map[string]float64

// A meter measures one client library through a relay that delays all traffic. Time divided by the relay's round-trip
// time is a count of sequential round trips, plus a little for the work of client and server.
type meter struct {
	open bench.Opener
	url  string
	rtt  time.Duration
}

// measure runs the given lock cases, each with new clients.
func (m meter) measure(ctx context.Context, cases []string) (figures, error) {
	found := figures{}
	for _, c := range []struct {
		names               []string
		clients, goroutines int
		run                 func(context.Context, []*bench.Session, figures) error
	}{
		{[]string{caseCycle}, 1, 1, m.cycle},
		{[]string{caseConcurrent}, 1, concurrentGoroutines, m.concurrent},
		{[]string{caseHandover}, 2, 1, m.handover},
		{[]string{caseGap, caseShare}, contenders, 1, m.contend},
	} {
		if !slices.ContainsFunc(c.names, func(name string) bool { return slices.Contains(cases, name) }) {
			continue
		}
		err := m.withClients(ctx, c.clients, c.goroutines, func(ctx context.Context, ss []*bench.Session) error {
			return c.run(ctx, ss, found)
		})
		if err != nil {
			delete(found, c.names[0])
			return found, fmt.Errorf("%s: %w", c.names[0], err)
		}
	}
	return found, nil
}

// withClients calls f with n independent clients, each with warm connections for that many goroutines.
func (m meter) withClients(ctx context.Context, n, goroutines int,
	f func(context.Context, []*bench.Session) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+2000*m.rtt)
	defer cancel()
	var sessions []*bench.Session
	for range n {
		s, err := m.open(ctx, m.url, bench.Case{Kind: bench.Cycles, Goroutines: goroutines, Processes: 1, Own: true})
		if err != nil {
			return err
		}
		defer s.Close()
		sessions = append(sessions, s)
	}
	err := inParallel(n*goroutines, func(i int) error {
		for range 3 {
			if err := lockAndUnlock(ctx, sessions[i%n], newName()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return f(ctx, sessions)
}

func (m meter) cycle(ctx context.Context, ss []*bench.Session, found figures) (err error) {
	found[caseCycle], err = medianRoundTrips(m.rtt, 11, func() (time.Duration, error) {
		time.Sleep(150 * time.Millisecond)
		return timed(func() error { return lockAndUnlock(ctx, ss[0], newName()) })
	})
	return err
}

func (m meter) concurrent(ctx context.Context, ss []*bench.Session, found figures) error {
	times := make([][]time.Duration, concurrentGoroutines)
	err := inParallel(concurrentGoroutines, func(i int) error {
		for range 15 {
			time.Sleep(mathrand.N(m.rtt)) // Goroutines that arrive together could share a request.
			took, err := timed(func() error { return lockAndUnlock(ctx, ss[0], newName()) })
			if err != nil {
				return err
			}
			times[i] = append(times[i], took)
		}
		return nil
	})
	if err == nil {
		found[caseConcurrent] = roundTrips(median(slices.Concat(times...)), m.rtt)
	}
	return err
}

func (m meter) handover(ctx context.Context, ss []*bench.Session, found figures) (err error) {
	const samples = 11
	sample := 0
	found[caseHandover], err = medianRoundTrips(m.rtt, samples, func() (time.Duration, error) {
		name := newName()
		held, err := ss[0].Lock(ctx, name)
		if err != nil {
			return 0, err
		}
		var acquired time.Time
		done := make(chan error, 1)
		go func() {
			next, err := ss[1].Lock(ctx, name)
			if acquired = time.Now(); err == nil {
				err = next.Unlock()
			}
			done <- err
		}()
		// The waits are spread evenly, so that the release meets a polling waiter in every phase.
		time.Sleep(max(400*time.Millisecond, 12*m.rtt) + time.Duration(sample)*(100*time.Millisecond+m.rtt)/samples)
		sample++
		released := time.Now()
		if err := errors.Join(held.Unlock(), <-done); err != nil {
			return 0, err
		}
		if acquired.Before(released) {
			return 0, errTwoHolders
		}
		return acquired.Sub(released), nil
	})
	return err
}

var errTwoHolders = errors.New("VIOLATION: two clients held one name")

// contend lets all clients loop on one name, each holding it for one round trip.
func (m meter) contend(ctx context.Context, ss []*bench.Session, found figures) error {
	const warmup, measured = 2 * contenders, 15 * contenders
	var (
		name     = newName()
		mu       sync.Mutex
		total    int
		held     bool
		released time.Time
		idle     time.Duration
		counts   = make([]int, len(ss))
	)
	enter := func(client int) (more bool, err error) {
		mu.Lock()
		defer mu.Unlock()
		if held {
			return false, errTwoHolders
		}
		held = true
		if total++; total > warmup && total <= warmup+measured {
			idle += time.Since(released)
			counts[client]++
		}
		return total < warmup+measured, nil
	}
	complete := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return total >= warmup+measured
	}
	err := inParallel(len(ss), func(i int) error {
		for {
			l, err := ss[i].Lock(ctx, name)
			if errors.Is(err, context.DeadlineExceeded) && complete() {
				return nil // A waiter of rueidislock can miss the last release, which the figures do not depend on.
			}
			if err != nil {
				return err
			}
			more, err := enter(i)
			time.Sleep(m.rtt)
			mu.Lock()
			held, released = false, time.Now()
			mu.Unlock()
			if err := errors.Join(err, l.Unlock()); err != nil || !more {
				return err
			}
		}
	})
	if err == nil {
		found[caseGap] = roundTrips(idle/measured, m.rtt)
		found[caseShare] = float64(slices.Min(counts)*len(ss)) / measured
	}
	return err
}

func newName() string { return "rt-" + rand.Text()[:12] }

func lockAndUnlock(ctx context.Context, s *bench.Session, name string) error {
	l, err := s.Lock(ctx, name)
	if err != nil {
		return err
	}
	return l.Unlock()
}

func timed(f func() error) (time.Duration, error) {
	start := time.Now()
	err := f()
	return time.Since(start), err
}

// medianRoundTrips calls sample n times and returns the median of its times, in round trips.
func medianRoundTrips(rtt time.Duration, n int, sample func() (time.Duration, error)) (float64, error) {
	times := make([]time.Duration, n)
	for i := range times {
		var err error
		if times[i], err = sample(); err != nil {
			return 0, err
		}
	}
	return roundTrips(median(times), rtt), nil
}

func roundTrips(d, rtt time.Duration) float64 { return float64(d) / float64(rtt) }

// inParallel calls f(0) to f(n-1) concurrently, waits for all, and returns their errors.
func inParallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
