package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// laggingClient is a model of a client with a pool, whose server has a replica that confirms each write after lag.
type laggingClient struct {
	stalledClient
	lag time.Duration

	confirmed   atomic.Int32
	interrupted atomic.Int32 // a library closes the connection of each such WAIT
}

func (*laggingClient) Purge(context.Context, wire.Command, bool) {}

func (c *laggingClient) Pipeline(ctx context.Context, _ string, cmds []wire.Command) []wire.Result {
	if len(cmds) == 1 { // the check of an idle connection
		return make([]wire.Result, 1)
	}
	result := c.Do(ctx, cmds[0])

	wait, _ := time.ParseDuration(cmds[1].Args[1] + "ms")
	if !task.Sleep(ctx, min(wait, c.lag)) {
		c.interrupted.Add(1)
		return []wire.Result{result, {Err: ctx.Err()}}
	}
	if wait < c.lag {
		return []wire.Result{result, {Reply: wire.Reply{Value: int64(0)}}}
	}
	c.confirmed.Add(1)
	return []wire.Result{result, {Reply: wire.Reply{Value: int64(1)}}}
}

func newLaggingServer(t *testing.T, lag time.Duration) (*Server, *laggingClient) {
	c := &laggingClient{lag: lag}
	c.respond = make(chan struct{})
	close(c.respond)

	s := New(c, Options{Replicas: 1, Without: Merging})
	t.Cleanup(s.Close)
	s.topology.found.Store(&findings{mode: single, at: driver.Now().Add(time.Hour)})
	return s, c
}

func doWithin(t *testing.T, s *Server, timeout time.Duration, r Request) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err := s.Do(ctx, r)
	return err
}

// At a lag of 200 ms, 16 connections can have 80 requests confirmed in a second. 120 arrive.
func TestOverloadWithALaggingReplicaKeepsItsThroughput(t *testing.T) {
	const seconds, rate, capacity = 30, 120, 80
	for name, timeout := range map[string]time.Duration{"the caller's deadline": time.Second, "the request's own": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, client := newLaggingServer(t, 200*time.Millisecond)
				var succeeded, notApplied atomic.Int32
				var calls sync.WaitGroup
				for i := range seconds * rate {
					calls.Go(func() {
						switch err := doWithin(t, s, timeout, echoRequest(i, time.Minute)); {
						case err == nil:
							succeeded.Add(1)
						case errors.Is(err, driver.ErrNotDone):
							notApplied.Add(1)
						}
					})
					time.Sleep(time.Second / rate)
				}
				calls.Wait()

				if succeeded.Load() < seconds*capacity || client.interrupted.Load() > 0 {
					t.Errorf("%d requests have succeeded, and %d were interrupted", succeeded.Load(), client.interrupted.Load())
				}
				if succeeded.Load() > client.confirmed.Load() {
					t.Errorf("VIOLATION: %d requests have succeeded, but %d were confirmed", succeeded.Load(), client.confirmed.Load())
				}
				if unsent := seconds*rate - int(client.scripts.Load()); int(notApplied.Load()) != unsent {
					t.Errorf("%d requests count as not applied, but %d were not sent", notApplied.Load(), unsent)
				}
			})
		})
	}
}

// A request gets its connection after 400 of its 700 ms, and its WAIT may take 350 ms.
func TestLateRenewalOrReleaseIsStillSent(t *testing.T) {
	for priority, want := range map[Priority]error{Ordinary: driver.ErrNotDone, Finishing: nil, Renewal: nil} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newLaggingServer(t, 200*time.Millisecond)
			r := echoRequest(0, time.Minute)
			r.Priority = priority
			s.lastWait.Store(int64(driver.Now())) // A check of the idle connection would let one request fall behind.
			var earlier sync.WaitGroup
			defer earlier.Wait()
			for range 2 * wire.MaxInFlight {
				earlier.Go(func() { s.Do(t.Context(), r) })
			}
			synctest.Wait()

			if err := doWithin(t, s, 700*time.Millisecond, r); !errors.Is(err, want) {
				t.Errorf("priority %d: got %v, want %v", priority, err, want)
			}
		})
	}
}

func TestRequestThatHasNotQueuedIsSentHoweverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newLaggingServer(t, 100*time.Microsecond)
		if err := doWithin(t, s, 500*time.Microsecond, echoRequest(0, time.Minute)); err != nil {
			t.Error(err)
		}
	})
}

// At a lag of 50 ms, 16 connections serve 500 requests in 1.6 s. Each has 2 s, as a TryLock does, and its WAIT may take 1 s.
func TestBurstThatTheReplicasCanConfirmInTimeIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newLaggingServer(t, 50*time.Millisecond)
		var failed atomic.Int32
		var calls sync.WaitGroup
		for i := range 500 {
			calls.Go(func() {
				if err := doWithin(t, s, 2*time.Second, echoRequest(i, time.Minute)); err != nil {
					failed.Add(1)
				}
			})
		}
		calls.Wait()

		if failed.Load() > 0 {
			t.Errorf("%d requests have failed", failed.Load())
		}
	})
}

func TestFastWaitsHideNoRecentSlowOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits recentWaits
		expect := func(when string, want time.Duration) {
			if got := waits.needed(time.Second); got != want {
				t.Errorf("%s, %v are reserved, want %v", when, got, want)
			}
		}
		expect("before the first WAIT", time.Second)

		waits.observe(200 * time.Millisecond)
		waits.observe(time.Millisecond)
		expect("just after a slow WAIT", 400*time.Millisecond)

		time.Sleep(2 * waitMemory)
		waits.observe(time.Millisecond)
		expect("long after a slow WAIT", 2*time.Millisecond)

		waits.observe(time.Second)
		expect("after a WAIT that timed out", time.Second)
	})
}
