package server

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// echoClient answers each request of a mergeable script with its argument, once respond is closed.
type echoClient struct {
	wire.Client
	respond           chan struct{}
	scripts, requests atomic.Int32
}

func (*echoClient) Cluster() bool                             { return false }
func (*echoClient) HonorsDeadline() bool                      { return true }
func (*echoClient) Pool(context.Context, string, bool) string { return "" }

func (c *echoClient) Do(_ context.Context, cmd wire.Command) wire.Result {
	var results []any
	for _, arg := range cmd.Args[1 : len(cmd.Args)-2] {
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
