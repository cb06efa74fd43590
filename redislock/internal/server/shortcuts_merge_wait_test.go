package server

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// stalledClient is a model of a client with a pool, whose server has replicas that confirm nothing.
type stalledClient struct {
	echoClient

	mu    sync.Mutex
	waits []time.Duration // the timeout of each WAIT
}

func (*stalledClient) Pool(context.Context, string, wire.Use) string { return "server" }

func (c *stalledClient) Pipeline(ctx context.Context, _ string, cmds []wire.Command) []wire.Result {
	if len(cmds) == 1 { // the check of an idle connection
		return make([]wire.Result, 1)
	}
	result := c.Do(ctx, cmds[0])
	wait, _ := time.ParseDuration(cmds[1].Args[1] + "ms")
	c.mu.Lock()
	c.waits = append(c.waits, wait)
	c.mu.Unlock()
	time.Sleep(wait)
	return []wire.Result{result, {Reply: wire.Reply{Value: int64(0)}}}
}

func newStalledServer(t *testing.T) (*Server, *stalledClient) {
	c := &stalledClient{echoClient: echoClient{respond: make(chan struct{})}}
	close(c.respond)
	s := New(c, Options{Replicas: 1, Without: Gathering})
	t.Cleanup(s.Close)
	s.topology.found.Store(&findings{mode: single, at: driver.Now()})
	return s, c
}

var echoScript = Load(common, "read").Mergeable(1)

func echoRequest(i int, ttl time.Duration) Request {
	arg := strconv.Itoa(i)
	return Request{Script: echoScript, Keys: []string{arg}, Args: []string{arg}, Timeout: ttl, Replicate: true}
}

// No caller's WAIT is shorter than alone, and each has its response before its deadline.
func TestOnlySimilarWaitsAreShared(t *testing.T) {
	const ms, none = time.Millisecond, time.Hour
	type caller struct{ ttl, deadline time.Duration }
	for name, c := range map[string]struct {
		callers []caller
		want    []time.Duration
	}{
		"similar TTLs":      {[]caller{{9 * time.Second, none}, {time.Minute, none}}, []time.Duration{1000 * ms}},
		"similar deadlines": {[]caller{{time.Minute, 340 * ms}, {time.Minute, 400 * ms}}, []time.Duration{200 * ms}},
		"a short TTL":       {[]caller{{time.Second, none}, {5 * time.Second, none}}, []time.Duration{100 * ms, 500 * ms}},
		"a short deadline":  {[]caller{{time.Minute, 500 * ms}, {time.Minute, none}}, []time.Duration{250 * ms, 1000 * ms}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, client := newStalledServer(t)
				var calls []func()
				for i, caller := range c.callers {
					calls = append(calls, func() {
						ctx, cancel := context.WithTimeout(t.Context(), caller.deadline)
						defer cancel()
						_, err := s.Do(ctx, echoRequest(i, caller.ttl))
						if _, unconfirmed := errors.AsType[*ReplicationError](err); !unconfirmed {
							t.Errorf("caller %d got %v", i, err)
						}
					})
				}
				s.Together(calls...)
				if !slices.Equal(client.waits, c.want) {
					t.Errorf("the timeouts of WAIT are %v, want %v", client.waits, c.want)
				}
			})
		})
	}
}

func TestStalledReplicasDelayNoReleaseOrRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, client := newStalledServer(t)
		var acquisitions sync.WaitGroup
		defer acquisitions.Wait()
		for i := range 1000 {
			acquisitions.Go(func() { s.Do(t.Context(), echoRequest(i, time.Minute)) })
		}
		synctest.Wait()

		began := time.Now()
		release := echoRequest(0, time.Minute)
		release.Priority, release.Replicate = Finishing, false
		if _, err := s.Do(t.Context(), release); err != nil || time.Since(began) > 0 {
			t.Errorf("a release returned %v after %v", err, time.Since(began))
		}

		sent := client.scripts.Load()
		renewal := echoRequest(0, time.Minute)
		renewal.Priority, renewal.Script = Renewal, readScript
		acquisitions.Go(func() { s.Do(t.Context(), renewal) })
		synctest.Wait()
		if client.scripts.Load() != sent+1 {
			t.Error("a renewal was not sent at once")
		}
	})
}

// A release that keeps its name has a WAIT, and a plain one has none.
func TestRequestsWithAndWithoutAWaitShareNoScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newStalledServer(t)
		var calls []func()
		for i, replicate := range []bool{false, true, false} {
			calls = append(calls, func() {
				r := echoRequest(i, time.Minute)
				r.Replicate = replicate
				_, err := s.Do(t.Context(), r)
				if _, unconfirmed := errors.AsType[*ReplicationError](err); unconfirmed != replicate {
					t.Errorf("VIOLATION: request %d, with Replicate %v: %v", i, replicate, err)
				}
			})
		}
		s.Together(calls...)
		if m := &s.merger; m.inFlight != 0 || m.withWait != 0 {
			t.Errorf("%d scripts still count as in flight, and %d as having a WAIT", m.inFlight, m.withWait)
		}
	})
}
