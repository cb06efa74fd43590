package server

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// route sends a request to the node of a cluster that has its keys. The client makes pipelines of the requests to one
// node, so that a node that does not answer delays nobody at the others, and it follows MOVED and ASK. TRYAGAIN, the
// answer while the keys of a name are moving one by one, is followed here for as long as the request may take.
func (s *Server) route(c *call, end time.Time) {
	// It goes on when its caller gives up: others may wait for the connection that is dialed for it.
	ctx, cancel := s.Life.Bound(context.WithoutCancel(c.ctx), time.Until(end))
	defer cancel()
	whole := false
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		msg, err := s.redis.Do(ctx, end, s.command(whole, c))
		if noScript(err) && !whole {
			whole = true
			continue
		}
		refusal, _ := errors.AsType[wire.Refusal](err)
		if code(string(refusal)) != "TRYAGAIN" || !task.Sleep(ctx, task.Jitter(pause)) {
			hand([]*call{c}, msg, err)
			return
		}
	}
}

// OneSlot reports whether the keys that are derived from key are in its slot.
func OneSlot(key string) bool {
	before, tag, braced := strings.Cut(key, "{")
	return !strings.Contains(before, "}") && (!braced || strings.IndexByte(tag, '}') > 0)
}

// Clients of another make publish in a cluster by plain or by sharded messages. Plain ones come to the one connection
// that listens, at whatever node, since the nodes pass them on. Sharded ones are told by the node that has the
// channel's slot alone, so each channel of theirs gets a subscription at its node too.

// shard begins the sharded subscription of x. n.mu is held.
func (n *subscriber) shard(x *sub) {
	life, end := context.WithCancel(n.s.Life)
	x.end, x.sharded = end, make(chan struct{})
	n.s.Life.Go(func() { n.hearShard(life, x) })
}

// hearShard keeps the sharded subscription of x, also when its slot moves.
func (n *subscriber) hearShard(life context.Context, x *sub) {
	on := sync.OnceFunc(func() { close(x.sharded) })
	l := wire.Listener{Message: n.message, On: func(channel string) {
		if isClosed(x.sharded) { // again: what was published meanwhile is lost
			n.message(channel, "?")
		}
		on()
	}}
	for pause := 20 * time.Millisecond; life.Err() == nil; pause = min(2*pause, 2*time.Second) {
		began := time.Now()
		err := n.s.redis.ListenShard(life, x.channel, l)
		if refusal, ok := errors.AsType[wire.Refusal](err); ok {
			switch code(string(refusal)) {
			case "CLUSTERDOWN", "TRYAGAIN", "MOVED", "ASK":
			default:
				on() // Redis 6 has no sharded messages, nor have those who would send them
				return
			}
		}
		if time.Since(began) > time.Minute {
			pause = 20 * time.Millisecond
		}
		task.Sleep(life, task.Jitter(pause))
	}
}
