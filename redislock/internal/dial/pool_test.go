package dial

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// fillPool leaves wire.MaxInFlight idle connections in the pool of c.
func fillPool(t *testing.T, s *redistest.Server, c wire.Client) {
	t.Helper()
	filled := make(chan struct{})
	go func() {
		defer close(filled)
		task.Each(make([]struct{}, wire.MaxInFlight), wire.MaxInFlight, func(int, struct{}) {
			c.Pipeline(t.Context(), "", []wire.Command{{Name: "BLPOP", Keys: []string{"go"}, Args: []string{"0"}}})
		})
	}()
	testkit.Eventually(t, "a full pool", func() bool {
		return strings.Contains(s.Do("INFO", "clients"), fmt.Sprintf("blocked_clients:%d\r", wire.MaxInFlight))
	})
	s.Do(append([]string{"RPUSH", "go"}, make([]string, wire.MaxInFlight)...)...)
	<-filled
}

// A firewall forgets the idle connections of the pool. Each takes rueidis a second to close, and no request may have to
// wait for that.
func TestIdleConnectionsDoNotBlockThePool(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	network := testkit.StartProxy(t, s.Addr)
	target, err := Read("redis://" + network.Addr)
	if err != nil {
		t.Fatal(err)
	}
	c, err := target.newClient()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	defer network.Cut()
	fillPool(t, s, Over(c))
	network.Forget()
	time.Sleep(target.options.BlockingPoolCleanup + 500*time.Millisecond)
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	c.Do(ctx, c.B().Arbitrary("PING").Blocking())
	if took := time.Since(began); took > wire.MaxInFlight/2*time.Second {
		t.Errorf("a request with a timeout of 100 ms took %v", took)
	}
}
