package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// silentPipelines is a probedClient whose pipelines use a dead connection until it is purged.
type silentPipelines struct {
	probedClient
	purged atomic.Bool
}

func (c *silentPipelines) Purge(context.Context, wire.Command, bool) { c.purged.Store(true) }

func (c *silentPipelines) Pipeline(ctx context.Context, addr string, cmds []wire.Command) []wire.Result {
	if !c.purged.Load() {
		<-ctx.Done()
		return []wire.Result{{Err: ctx.Err()}}
	}
	return c.probedClient.Pipeline(ctx, addr, cmds)
}

// busyPool is a silentPipelines whose pipelines wait for a connection at first.
type busyPool struct {
	silentPipelines
	free time.Time
}

func (c *busyPool) Pipeline(ctx context.Context, addr string, cmds []wire.Command) []wire.Result {
	if !task.Sleep(ctx, time.Until(c.free)) {
		return []wire.Result{{Err: wire.Unsent{Why: ctx.Err()}}}
	}
	return c.probedClient.Pipeline(ctx, addr, cmds)
}

// A wait for a connection says nothing against the connections, or against the findings that are in use.
func TestProbeWaitsForABusyPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &busyPool{free: time.Now().Add(4 * firstTimeout)}
		c.respond = make(chan struct{})
		close(c.respond)
		s := New(c, Options{})
		defer s.Close()
		if err := s.Verify(t.Context()); err != nil || c.purged.Load() {
			t.Errorf("got the error %v; connections were purged: %t", err, c.purged.Load())
		}
	})
}

// Merged requests and renewals wait for the probe, so it must leave a dead connection as soon as they would.
func TestProbeLeavesASilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &silentPipelines{}
		c.respond = make(chan struct{})
		close(c.respond)
		s := New(c, Options{})
		defer s.Close()
		began := time.Now()
		if err := s.Verify(t.Context()); err != nil || !s.knownSingle() {
			t.Errorf("the probe has not found a single server: %v", err)
		}
		if took := time.Since(began); took > 2*firstTimeout {
			t.Errorf("the probe took %v", took)
		}
	})
}
