package server

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Requests beyond the limit collect by their shared arguments, and one that is abandoned before it is sent is left out.
func TestBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Life: driverkit.NewLifetime(t.Context())}
		s.topology.found.Store(&findings{mode: single, at: driver.Now()})
		s.merger.inFlight = wire.MaxInFlight
		script, errs := &Script{perRequest: 1}, make(chan error, 4)
		for _, r := range []struct {
			id, ttl string
			timeout time.Duration
		}{{"a", "1", time.Hour}, {"b", "2", time.Hour}, {"c", "1", time.Second}, {"d", "1", time.Hour}} {
			request := &Request{Script: script, Keys: []string{"key " + r.id}, Args: []string{r.id, r.ttl}}
			go func() {
				_, err := s.merge(context.Background(), request, time.Now().Add(r.timeout))
				errs <- err
			}()
			synctest.Wait()
		}
		if err := <-errs; !errors.Is(err, driver.ErrNotDone) {
			t.Errorf("a request that was never sent: %v", err)
		}
		batch := s.merger.next(&Request{}).members
		all, _ := combine(batch)
		if all.Names != 2 || !slices.Equal(all.Args, []string{"a", "d", "1"}) ||
			!slices.Equal(all.Keys, []string{"key a", "key d"}) {
			t.Errorf("the first batch has %d requests: %q %q", len(batch), all.Keys, all.Args)
		}
		if len(s.merger.next(&Request{}).members) != 1 || s.merger.next(&Request{}) != nil || s.merger.inFlight != wire.MaxInFlight-1 {
			t.Errorf("after the last batch, %d are in flight", s.merger.inFlight)
		}
		for range 3 {
			if err := <-errs; driver.Certain(err) {
				t.Errorf("VIOLATION: a request that was sent and has no response: %v", err)
			}
		}
	})
}

func TestBatchOfReleasesGoesFirst(t *testing.T) {
	s := &Server{}
	s.topology.found.Store(&findings{mode: single, at: driver.Now()})
	s.merger.inFlight = wire.MaxInFlight
	for i, p := range []Priority{Ordinary, Finishing, Ordinary, Finishing} {
		s.enqueue(t.Context(), &Request{Script: &Script{perRequest: 1}, Args: []string{strconv.Itoa(i)}, Priority: p}, time.Time{})
	}
	var order string
	for b := s.merger.next(&Request{}); b != nil; b = s.merger.next(&Request{}) {
		order += b.members[0].Args[0]
	}
	if order != "1302" {
		t.Errorf("the batches were sent in the order %s, want 1302", order)
	}
}

// probedClient is an echoClient that a probe finds to be a single server.
type probedClient struct{ echoClient }

func (c *probedClient) Do(ctx context.Context, cmd wire.Command) wire.Result {
	if cmd.Script == "" { // a read of the probe
		return wire.Result{}
	}
	if cmd.Args[0] != "check version" {
		return c.echoClient.Do(ctx, cmd)
	}
	<-c.respond
	found := []any{cmd.Keys[0], int64(1), "run_id:1\r\nredis_mode:standalone\r\nmaxmemory:0\r\n"}
	return wire.Result{Reply: wire.Reply{Value: []any{cmd.Args[len(cmd.Args)-1], found}}}
}

func (*probedClient) Pipeline(_ context.Context, _ string, cmds []wire.Command) []wire.Result {
	results := make([]wire.Result, len(cmds))
	for i, cmd := range cmds {
		if cmd.Script != "" {
			results[i].Value = "1"
		}
	}
	return results
}

// Each timeout makes the findings of the probe too old. If requests were then sent one by one, an overload would cause
// further timeouts, and never end.
func TestWaitingRequestsAreMergedAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &probedClient{echoClient{respond: make(chan struct{})}}
		s := New(c, Options{})
		defer s.Close()
		s.topology.found.Store(&findings{mode: single, at: driver.Now()})
		time.Sleep(time.Second)
		s.topology.invalidate()

		script := Load(common, "read").Mergeable(1)
		for i := range wire.MaxInFlight + maxMerged {
			go func() {
				arg := strconv.Itoa(i)
				response, err := s.Do(t.Context(), Request{Script: script, Keys: []string{arg}, Args: []string{arg}})
				if err != nil || response.String() != arg {
					t.Errorf("request %s has the response %v, %v", arg, response.Value, err)
				}
			}()
			synctest.Wait()
		}
		close(c.respond)
		synctest.Wait()
		if got, want := c.scripts.Load(), int32(wire.MaxInFlight+1); got != want {
			t.Errorf("%d scripts were sent, want %d", got, want)
		}
	})
}

// echoClient answers each request of a mergeable script with its argument, once respond is closed.
type echoClient struct {
	wire.Client
	respond           chan struct{}
	scripts, requests atomic.Int32
}

func (*echoClient) Cluster() bool                                 { return false }
func (*echoClient) HonorsDeadline() bool                          { return true }
func (*echoClient) Pool(context.Context, string, wire.Use) string { return "" }

func (c *echoClient) Do(_ context.Context, cmd wire.Command) wire.Result {
	var results []any
	for _, arg := range cmd.Args[1 : len(cmd.Args)-4] {
		results = append(results, arg)
	}
	c.scripts.Add(1)
	c.requests.Add(int32(len(results)))
	<-c.respond
	return wire.Result{Reply: wire.Reply{Value: []any{cmd.Args[len(cmd.Args)-1], results}}}
}

func TestReadyRequestsShareAScriptWithoutWaitingForAResponse(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // Another processor could end a yield before the others have run.
	const n = wire.MaxInFlight
	for _, without := range []Shortcuts{0, Gathering} {
		synctest.Test(t, func(t *testing.T) {
			c := &echoClient{respond: make(chan struct{})}
			s := New(c, Options{Without: without})
			defer s.Close()
			s.topology.found.Store(&findings{mode: single, at: driver.Now()})
			script := Load(common, "read").Mergeable(1)
			ready := make(chan struct{})
			for i := range n {
				go func() {
					<-ready
					arg := strconv.Itoa(i)
					response, err := s.Do(t.Context(), Request{Script: script, Keys: []string{arg}, Args: []string{arg}})
					if err != nil || response.String() != arg {
						t.Errorf("VIOLATION: request %s has the response %v, %v", arg, response.Value, err)
					}
				}()
			}
			synctest.Wait()
			close(ready)
			synctest.Wait()
			scripts := c.scripts.Load()
			if c.requests.Load() != n || (scripts <= n/2) != s.Uses(Gathering) {
				t.Errorf("without %b: %d of %d requests are in flight, in %d scripts", without, c.requests.Load(), n, scripts)
			}
			close(c.respond)
			synctest.Wait()
			if s.merger.inFlight != 0 || len(s.merger.gathering) != 0 {
				t.Errorf("without %b: %d scripts still count as in flight", without, s.merger.inFlight)
			}
		})
	}
}

func TestRequestsRarelyYieldInVain(t *testing.T) {
	var m merger
	yields := func(requests int) (n int) {
		for range requests {
			if m.worthYieldingLocked() {
				n++
				b := &batch{members: []*pending{{}}}
				m.gathering = append(m.gathering, b)
				m.gather(b)
			}
		}
		return n
	}
	m.callers.Store(1)
	if n := yields(100); n != 0 {
		t.Errorf("the only caller yielded %d times", n)
	}
	m.callers.Store(2)
	if n := yields(maxMisses + 10*yieldEvery); n != maxMisses+10 {
		t.Errorf("%d yields that nobody joined, want %d", n, maxMisses+10)
	}
}
