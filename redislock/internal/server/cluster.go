package server

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// route sends a request to the node of a cluster that has its keys. The client makes pipelines of the requests to one
// node, so that a node that does not answer delays nobody at the others.
func (s *Server) route(ctx context.Context, r Request, end time.Time) (wire.Reply, error) {
	c := &call{Request: r, done: make(chan struct{}, 1)}
	s.Life.Go(func() {
		sending, cancel := s.Life.Bound(context.WithoutCancel(ctx), time.Until(end))
		defer cancel()
		s.insist(sending, c, end)
	})
	// when ctx ends the request goes on: others may wait for the connection that is dialed for it
	return s.wait(ctx, c, end)
}

// insist repeats a request that the cluster wants to be repeated. The client follows MOVED and ASK. TRYAGAIN, the
// answer while the keys of a name are moving to another node one by one, is followed here for as long as the request
// may take.
func (s *Server) insist(ctx context.Context, c *call, end time.Time) {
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
