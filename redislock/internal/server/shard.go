package server

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Clients of another make publish in a cluster by plain or by sharded messages. Plain ones come to the one connection
// that listens, at whatever node, since the nodes pass them on. Sharded ones are told by the node that has the
// channel's slot alone, so each channel of theirs gets a subscription at its node too.

// shard begins the sharded subscription of x. n.mu is held.
func (n *news) shard(x *sub) {
	life, end := context.WithCancel(n.s.Life)
	x.end, x.sharded = end, make(chan struct{})
	n.s.Life.Go(func() { n.hearShard(life, x) })
}

// hearShard keeps the sharded subscription of x, also when its slot moves.
func (n *news) hearShard(life context.Context, x *sub) {
	on := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if !isClosed(x.sharded) {
			close(x.sharded)
		}
	}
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
