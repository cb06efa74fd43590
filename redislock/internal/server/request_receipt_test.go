package server_test

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// failingOver is a client during a failover behind one address. Its pipelines may reach another server than its
// commands, which a probe takes for shards.
type failingOver struct {
	wire.Client
	twoServers   atomic.Bool
	afterRelease atomic.Pointer[func()] // runs after the next release, whose response is then lost
}

func (c *failingOver) Do(ctx context.Context, cmd wire.Command) wire.Result {
	result := c.Client.Do(ctx, cmd)
	isReceipt := func(key string) bool { return strings.Contains(key, ":released") }
	if result.Err != nil || !slices.ContainsFunc(cmd.Keys, isReceipt) {
		return result
	}
	if f := c.afterRelease.Swap(nil); f != nil {
		(*f)()
		return wire.Result{Err: io.EOF}
	}
	return result
}

func (c *failingOver) Pipeline(ctx context.Context, addr string, cmds []wire.Command) []wire.Result {
	results := c.Client.Pipeline(ctx, addr, cmds)
	if c.twoServers.Load() {
		results[len(results)-2].Value = "the run ID of another server"
	}
	return results
}

// The key of a receipt depends on whether the server has shards. A probe may end between two copies of a release.
func TestResentReleaseFindsItsReceiptAfterAProbe(t *testing.T) {
	for _, shardedBefore := range []bool{false, true} {
		client := &failingOver{Client: connect(t, redistest.Start(t).Addr, "")}
		client.twoServers.Store(shardedBefore)
		c := newScenario(t, client, 0)
		h := &driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: "client:1", Permits: 1, TTL: time.Hour}
		if err := c.request("try", h); err != nil {
			t.Fatal(err)
		}
		probe := func() {
			client.twoServers.Store(!shardedBefore)
			if err := c.s.Verify(t.Context()); err != nil || c.s.Sharded() == shardedBefore {
				t.Errorf("the probe has not changed the findings: %v", err)
			}
		}
		client.afterRelease.Store(&probe)
		if err := c.request("release", h); err != nil {
			t.Errorf("sharded at first: %t: a hold that its own release has ended: %v", shardedBefore, err)
		}
	}
}
