package server

import (
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file removes dead connections from the pools of the client library. A library notices a dead connection only by
// using it, so after a restart or a failover each one would otherwise cost a request an attempt.

const (
	purgeInterval = time.Second            // between two purges of a pool
	purgeWait     = 100 * time.Millisecond // a probe that takes longer keeps its connection out of the way
)

// pool is what the Server knows about one of the library's connection pools.
type pool struct {
	gate  gate
	waits gate // of the requests that have a WAIT by default

	mu      sync.Mutex
	running int // purges
	purged  time.Time
	stuck   bool            // the last purge was for connections that are stuck
	purging context.Context // ends when requests may go on
}

func (s *Server) pool(name string) *pool {
	p, ok := s.pools.Load(name)
	if !ok {
		waits, _ := s.waitLimits()
		p, _ = s.pools.LoadOrStore(name, &pool{gate: gate{limit: wire.MaxInFlight}, waits: gate{limit: waits}})
	}
	return p.(*pool)
}

// PoolExhausted is the check of a driverkit.Pooled. While the server is silent, it is the reason why a pool is full.
func (s *Server) PoolExhausted() error {
	pooled, ok := s.client.(wire.Pooled)
	if !ok || s.opts.ConfigErr != nil || s.latency.silent.Load() {
		return nil
	}
	return pooled.PoolExhausted()
}

// failure is what an attempt has found out about its connection.
type failure uint8

const (
	closed       failure = iota // the library has noticed that, and dropped it
	unresponsive                // it is silent, or the server is slow
	mismatched                  // its replies belong to other requests
	atReplica
)

// reset follows an attempt for key that was lost or reached a replica. The other connections to that server are
// probably in the same state, so it has them purged. The address may lead to another server now, so that is probed
// again.
func (s *Server) reset(ctx context.Context, key string, why failure) {
	stuck := why != closed
	s.topology.invalidate()
	s.subscriber.suspect()

	probe := wire.Command{Name: "EXISTS", Keys: []string{s.probeKey()}}
	if why == atReplica {
		probe.Name = "DEL"
	} else if s.Cluster && key != "" {
		probe.Keys = []string{key}
	}
	s.avoidShared(why, probe)

	bounded, cancel := context.WithTimeout(ctx, purgeWait)
	p := s.pool(s.client.Pool(bounded, probe.Keys[0], wire.ForPipeline))
	cancel()

	p.mu.Lock()
	due := p.running == 0 && time.Since(p.purged) >= purgeInterval // Purges that overlap would slow each other down.
	newlyStuck := stuck && !p.stuck                                // The last purge looked only for closed connections.
	if due || newlyStuck {
		purging, done := context.WithTimeout(s.Life, purgeWait)
		p.purged, p.stuck, p.purging = time.Now(), stuck, purging
		p.running++
		s.calls.Go(func() {
			defer done()
			s.client.Purge(s.Life, probe, stuck)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.running--
		})
	}
	purging := p.purging
	p.mu.Unlock()

	select {
	case <-purging.Done():
	case <-ctx.Done():
	}
}

// avoidShared tells a client whose commands share a connection what an attempt has found out.
func (s *Server) avoidShared(why failure, probe wire.Command) {
	client, shares := s.client.(wire.Sharing)
	if !shares {
		return
	}
	switch why {
	case unresponsive:
		needsProbe := client.SuspectShared()
		if needsProbe {
			s.calls.Go(func() { client.ProbeShared(s.Life, probe) })
		}
	case mismatched, atReplica:
		client.DistrustShared()
	}
}
