package server

import (
	"context"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// route says which connection a call of the client library needs, and how urgently.
type route struct {
	key      string
	pipeline bool // it takes the path of WAIT
	priority Priority
}

// timeLimit bounds a call of the client library.
type timeLimit struct {
	deadline time.Time
	timeout  time.Duration // counted from when the call is among those in flight; 0: none
}

// end returns when a call that begins now has timed out.
func (l timeLimit) end() time.Time {
	if at := time.Now().Add(l.timeout); l.timeout > 0 && at.Before(l.deadline) {
		return at
	}
	return l.deadline
}

// call runs f, which uses the client library, with a context that ends at the limit. It returns then at the latest,
// and within a second of the end of parent. If f has not returned, the only result is an error.
func (s *Server) call(parent context.Context, r route, limit timeLimit,
	f func(context.Context) []wire.Result) []wire.Result {
	switch name := s.client.Pool(parent, r.key, r.pipeline); {
	case name != "":
		// An abandoned call does not count: its connection may be dead, and the library has others.
		g := &s.pools.get(name).gate
		if err := g.enter(parent, s.Life, r.priority, limit.deadline); err != nil {
			return notAdmitted(err)
		}
		defer g.leave()
		return s.await(parent, r, limit.end(), f)
	case s.Cluster || r.priority == Renewal:
		// The node of a key is not known here, and a silent one must not delay the others. Renewals wait for nothing.
		return s.await(parent, r, limit.end(), f)
	}
	// On the shared connection an abandoned call counts until it returns, so that a silent server cannot pile them up.
	// The wait is that of one attempt, since the next one may use another connection.
	if err := s.shared.enter(parent, s.Life, r.priority, limit.end()); err != nil {
		return notAdmitted(err)
	}
	return s.await(parent, r, limit.end(), func(ctx context.Context) []wire.Result {
		defer s.shared.leave()
		return f(ctx)
	})
}

func notAdmitted(why error) []wire.Result {
	return []wire.Result{{Err: wire.Unsent{Why: fmt.Errorf("too many requests in flight: %w", why)}}}
}

// await is call for a request that has been admitted. It always runs f, in another goroutine, since a library may not
// return when its context ends.
func (s *Server) await(parent context.Context, r route, deadline time.Time,
	f func(context.Context) []wire.Result) []wire.Result {
	ctx, cancel := context.WithDeadline(parent, deadline)
	defer cancel()
	if s.mayCallInline(deadline) {
		return f(ctx)
	}
	done := make(chan []wire.Result, 1)
	s.run(func() { done <- f(ctx) })
	select {
	case results := <-done:
		return results
	case <-s.Life.Done():
		return []wire.Result{{Err: task.ErrInterrupted}}
	case <-ctx.Done():
	}
	if parent.Err() != nil {
		// If all callers leave before their attempts time out, nobody else would notice a dead connection.
		time.AfterFunc(time.Until(deadline), func() {
			if len(done) == 0 && s.Life.Err() == nil {
				s.reset(s.Life, r.key, unresponsive)
			}
		})
		return []wire.Result{{Err: lost(context.Cause(parent))}}
	}
	select {
	case results := <-done: // the library may know that it has sent nothing
		return results
	case <-time.After(10 * time.Millisecond):
		return []wire.Result{{Err: errTimeout}}
	}
}
