package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// slowPurges is a library on a machine so busy that a purge takes a minute.
type slowPurges struct {
	*slowClient
	running, started atomic.Int64
}

func (c *slowPurges) Purge(ctx context.Context, _ wire.Command, _ bool) {
	c.started.Add(1)
	c.running.Add(1)
	defer c.running.Add(-1)
	select {
	case <-time.After(time.Minute):
	case <-ctx.Done():
	}
}

// Each purge opens connections, and so would make the next one slower.
func TestPurgesDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowPurges{slowClient: &slowClient{pool: "server"}}
		s := New(c, Options{})
		defer s.Close()
		for i := range 150 {
			s.reset(t.Context(), "", []failure{closed, unresponsive}[i%2])
			time.Sleep(time.Second)
			if n := c.running.Load(); n > 2 {
				t.Fatalf("after %d s, %d purges are running", i, n)
			}
		}
		if n := c.started.Load(); n < 3 {
			t.Errorf("%d purges in all, want another whenever one has ended", n)
		}
	})
}
