package server

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// OneSlot reports whether the keys that are derived from key are in its slot.
func OneSlot(key string) bool {
	before, tag, braced := strings.Cut(key, "{")
	return !strings.Contains(before, "}") && (!braced || strings.IndexByte(tag, '}') > 0)
}

// Sharded reports whether the keys of a script must be in one slot, as far as that is known.
func (s *Server) Sharded() bool { return s.Cluster || s.topology.mode() == sharded }

// Redisson publishes in a cluster by plain or by sharded messages. Plain ones reach the subscriber at any node. Sharded
// ones stay at the node of the channel's slot, so each such channel gets a connection of its own to that node.

// maxSharded limits those connections. Waiters for further channels poll.
const maxSharded = 32

// startShardedLocked starts the sharded subscription of c, unless there are too many.
func (n *subscriber) startShardedLocked(c *channel) {
	c.overflow = n.sharded >= maxSharded
	if c.overflow {
		return
	}
	n.sharded++
	ctx, cancel := context.WithCancel(n.s.Life)
	confirmed := make(chan struct{})
	c.shardConfirmed, c.stopSharded = confirmed, cancel
	n.s.calls.Go(func() { n.keepSharded(ctx, c.name, confirmed) })
}

func (n *subscriber) stopShardedLocked(c *channel) {
	if c.stopSharded != nil {
		c.stopSharded()
		c.shardConfirmed, c.stopSharded = nil, nil
		n.sharded--
	}
}

// keepSharded keeps a sharded subscription until ctx ends, also when its slot migrates.
func (n *subscriber) keepSharded(ctx context.Context, name string, confirmed chan struct{}) {
	confirm := sync.OnceFunc(func() { close(confirmed) })
	for retries := 0; ctx.Err() == nil; retries++ {
		began, first := time.Now(), !isClosed(confirmed)
		resumed := sync.OnceFunc(func() {
			confirm()
			if !first { // what was published meanwhile is lost
				n.deliver(name, "?")
			}
		})
		handler := wire.Handler{Message: n.deliver, Subscribed: func(string) { resumed() }}
		conn := n.s.client.Subscriber(handler, wire.Sharded)
		err := serveSharded(ctx, conn, name)
		conn.Close()
		if forbidden(err) { // Redis 6 has no sharded messages, so nobody sends any
			confirm()
			return
		}
		if time.Since(began) > heartbeatInterval {
			retries = 0
		}
		task.Sleep(ctx, task.Jitter(task.Backoff(minBackoff, maxBackoff, retries)))
	}
}

// serveSharded subscribes, and does so again as a heartbeat, until that fails or ctx ends.
func serveSharded(ctx context.Context, conn wire.Subscriber, name string) error {
	for ticks := time.Tick(heartbeatInterval); ; {
		if err := subscribe(ctx, conn, []string{name}); err != nil {
			return err
		}
		select {
		case <-ticks:
		case err := <-conn.Lost():
			return err
		case <-ctx.Done():
			return nil
		}
	}
}
