package dial

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// rueidis keeps its shared connection when that is silent or leads to a replica, and pawl must not close a connection of
// the application. So for a while commands are marked as blocking, which makes each take a connection of rueidis's pool.
//
// A dedicated connection is only ever closed, never returned to the pool: rueidis would send UNSUBSCRIBE on it, and it
// panics if the server refuses that.

const (
	avoidSharedFor = 15 * time.Second // longer than rueidis takes to notice a dead connection by its own PING
	purgeTimeout   = 2 * time.Second
)

func (c *client) Pool(_ context.Context, key string, pipeline bool) string {
	switch {
	case !pipeline && (c.Cluster() || !c.avoidsShared()):
		return ""
	case c.Cluster():
		return "node " + c.owners.guess(c.slot(key))
	}
	return "server"
}

func (c *client) avoidsShared() bool {
	until := c.avoidSharedUntil.Load()
	return until != 0 && int64(driver.Now()) < until
}

// usePool counts a connection of the pool as in use, until done is called.
func (c *client) usePool() (done func()) {
	c.raisePeak(c.inUse.Add(1))
	return func() { c.inUse.Add(-1) }
}

func (c *client) raisePeak(n int32) {
	for old := c.peak.Load(); n > old && !c.peak.CompareAndSwap(old, n); {
		old = c.peak.Load()
	}
}

// evictReplica closes the pool connection that was last given back, if err says that it leads to a replica.
func (c *client) evictReplica(ctx context.Context, err error) {
	if refusal, ok := err.(wire.Refusal); !ok || !strings.Contains(string(refusal), "READONLY") || c.Cluster() {
		return
	}
	taken := make(chan struct{})
	go func() { // Dedicate dials if the pool is empty by now, and takes no context
		conn, _ := c.Dedicate()
		close(taken)
		conn.Close()
	}()
	select {
	case <-taken:
	case <-ctx.Done():
	}
}

func (c *client) Purge(ctx context.Context, probe wire.Command, stuck bool) {
	busy := c.inUse.Load()
	n := int(c.peak.Swap(busy))
	if !c.Cluster() { // A probe for a busy connection would open another. In a cluster it may be that of another node.
		n = max(n-int(busy), 0)
	}
	if stuck {
		c.avoidSharedUntil.Store(int64(driver.Now().Add(avoidSharedFor)))
	}
	if stuck || c.Cluster() {
		n = max(n, 1)
	}
	var alive atomic.Int32 // probes may share a connection that works, so each may stand for another one in the pool
	task.Each(make([]struct{}, n), wire.MaxInFlight, func(int, struct{}) {
		defer c.usePool()()
		// A connection that rueidis has switched to pipelining ignores the deadline, and waits for the context only.
		ctx, cancel := context.WithTimeout(ctx, purgeTimeout+time.Second)
		defer cancel()
		cmd, _ := c.build(probe, onPool) // it has one key
		err := c.result(c.Client.Do(ioDeadline{ctx, time.Now().Add(purgeTimeout)}, cmd)).Err
		c.evictReplica(ctx, err)
		if err == nil {
			c.raisePeak(alive.Add(1))
		}
	})
}

// ioDeadline is a context whose deadline applies to the connection only. rueidis reads the slot table again after a
// timeout, but not if the context has ended.
type ioDeadline struct {
	context.Context
	at time.Time
}

func (d ioDeadline) Deadline() (time.Time, bool) { return d.at, true }
