package server

import (
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

const (
	purgeInterval = time.Second            // between two purges of a pool
	purgeWait     = 100 * time.Millisecond // a probe that takes longer keeps its connection out of the way
)

// pools is what the Server knows about the library's connection pools, by wire.Client.Pool.
type pools struct{ byName sync.Map }

type pool struct {
	slots chan struct{} // one element for each request in flight

	mu      sync.Mutex
	purged  time.Time
	stuck   bool            // the last purge was for connections that are stuck
	purging context.Context // ends when requests may go on
}

func (ps *pools) get(name string) *pool {
	p, ok := ps.byName.Load(name)
	if !ok {
		p, _ = ps.byName.LoadOrStore(name, &pool{slots: make(chan struct{}, wire.MaxInFlight)})
	}
	return p.(*pool)
}

// enter waits until fewer than wire.MaxInFlight requests are in flight. leave must follow if it returns nil.
func (p *pool) enter(ctx, life context.Context, deadline time.Time) error {
	select {
	case p.slots <- struct{}{}:
		return nil
	default:
	}
	select {
	case p.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-life.Done():
		return context.Cause(life)
	case <-time.After(time.Until(deadline)):
		return errTimeout
	}
}

func (p *pool) leave() { <-p.slots }

// reset follows an attempt that was lost or reached a replica. The other connections to that server are probably in
// the same state, so it has them purged. The address may lead to another server now, so that is probed again.
func (s *Server) reset(ctx context.Context, x *exchange, readOnly, stuck bool) {
	s.topology.invalidate()
	s.subscriber.suspect()
	probe := wire.Command{Name: "EXISTS", Keys: []string{s.probeKey()}}
	if readOnly {
		probe.Name = "DEL"
	} else if s.Cluster && len(x.Keys) > 0 {
		probe.Keys = x.Keys[:1]
	}
	bounded, cancel := context.WithTimeout(ctx, purgeWait)
	p := s.pools.get(s.client.Pool(bounded, probe.Keys[0], true))
	cancel()
	p.mu.Lock()
	if time.Since(p.purged) >= purgeInterval || stuck && !p.stuck {
		purging, done := context.WithTimeout(s.Life, purgeWait)
		p.purged, p.stuck, p.purging = time.Now(), stuck, purging
		s.calls.Go(func() {
			defer done()
			s.client.Purge(s.Life, probe, stuck)
		})
	}
	purging := p.purging
	p.mu.Unlock()
	select {
	case <-purging.Done():
	case <-ctx.Done():
	}
}
