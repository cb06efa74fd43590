package main

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// useResource is the work of the steady program. It holds a lease for a random time, usually a short one. An exclusive
// holder reads the counters of the resource first, and increments them afterwards if its lease is still valid.
func (c *client) useResource(ctx context.Context, lock workload.Lock, lease *pawl.Lease) {
	a := Access{Lock: lock.Name, Hold: lease.ID(), FencingToken: lease.Token(), Client: c.Process}
	var read Counters
	exclusive := lock.Kind != workload.Read && lock.Kind != workload.Permits
	if exclusive {
		exclusive = lease.Err() == nil && c.resource.Call("Resource.Access", a, &read) == nil
	}
	duration := c.random.Duration(8 * time.Millisecond)
	switch {
	case read.Long:
		duration = c.longHold()
	case !exclusive && c.random.IntN(300) == 0:
		duration = c.random.Duration(c.longHold())
	case c.random.IntN(8) == 0:
		duration *= 8
	}
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	case <-c.stopping:
	}

	polled := now()
	if !exclusive || lease.Err() != nil {
		return
	}
	latency := c.random.Duration(time.Millisecond) // of the write to the resource
	if read.Slow {
		latency += 100 * time.Millisecond
		c.resource.Call("Resource.AnnounceSlowWrite", a, new(bool))
	}
	time.Sleep(latency)
	a.Write = true
	a.Plain = read.Plain + 1
	a.Fenced = read.Fenced + 1
	a.SincePoll = now().sub(polled)
	c.resource.Call("Resource.Access", a, &read)
}

// outlastHooks is the work of the crowd. While the hooks are blocked, only the end of the context ends it.
func (c *client) outlastHooks(ctx context.Context, _ workload.Lock, _ *pawl.Lease) {
	for c.hooks.blocked.Load() && task.Sleep(ctx, 25*time.Millisecond) {
	}
}
