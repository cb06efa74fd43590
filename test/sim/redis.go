package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
	"github.com/pawl-lock/pawl/redislock/internal/plain"
	"github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/sim/redismodel"
)

// layout is a way to store locks in Redis.
type layout int

const (
	ownLayout layout = iota
	redissonLayout
	plainLayout
)

// redisServer is the model of Redis, used with one layout.
type redisServer struct {
	*redismodel.Server
	world  *world
	layout layout
}

func redisWith(layout layout) func(*world, int) server {
	return func(w *world, index int) server {
		model := redismodel.New(fmt.Sprint("server", index), func(text string) { w.runner.Abort("redis", "%s", text) })
		model.Proxy = w.program.Has(proxied)
		// Clients that keep no backups must not share a cache with those that do.
		model.Cache = w.program.Has(cache) && !w.program.Has(proxied) && !w.program.Has(noMerging)
		switch {
		case w.program.Has(twoReplicas):
			model.Replicas = 2
		case w.program.Has(oneReplica):
			model.Replicas = 1
		}
		if skew := maxSkew(w.program); skew > 0 {
			random := rand.New(rand.NewPCG(w.program.Seed, uint64(index)))
			model.StepClock(time.Duration(random.Int64N(int64(skew))))
		}
		return &redisServer{model, w, layout}
	}
}

// maxSkew returns by how much the servers' clocks may be ahead of the clients', and so of each other, before any step.
func maxSkew(p *workload.Program) time.Duration {
	if !p.Has(skewedClocks) {
		return 0
	}
	skews := []time.Duration{time.Millisecond, 30 * time.Millisecond, 400 * time.Millisecond, 3 * time.Second}
	return skews[p.Seed%uint64(len(skews))]
}

func (s *redisServer) connect(l *link) driver.Driver {
	p := s.world.program
	client := &redisClient{s.Server, l}
	opts := &redislock.Options{Fenced: p.Has(fenced), Logger: discard}
	if !p.Has(oddOnly) || l.process.Slot%2 == 1 {
		opts.NoMerging = p.Has(noMerging)
		opts.NoMessages = p.Has(noMessages)
	}
	if p.Has(replicas) {
		opts.Replicas = 1
	}
	switch s.layout {
	case plainLayout:
		return plain.New(client, nil, &plain.Options{Fenced: opts.Fenced, NoMerging: opts.NoMerging,
			NoMessages: opts.NoMessages, Logger: discard})
	case redissonLayout:
		return redislock.New(client, nil, redislock.Redisson, opts)
	}
	return redislock.New(client, nil, redislock.Own, opts)
}

func (s *redisServer) restartEmpty() { s.RestartEmpty() }

// keysOf returns the keys of a lock, without those of a schedule's ticks.
func (s *redisServer) keysOf(name string) []string {
	var keys []string
	for _, key := range s.Keys() {
		if strings.Contains(key.Name, name) && !strings.Contains(key.Name, name+"@") && (key.Expires || !s.Cache) {
			keys = append(keys, key.Name)
		}
	}
	return keys
}

func (s *redisServer) evict(name string, pick int) {
	keys := s.keysOf(name)
	if len(keys) == 0 {
		return
	}
	if !s.world.program.Has(wholeNames) {
		keys = []string{keys[pick%len(keys)]}
	}
	s.world.runner.Logf("the keys %s are evicted", keys)
	s.Do(wire.Command{Name: "DEL", Keys: keys})
}

// evictLocks deletes keys of locks, results and ticks in pawl's own layout, which a cache has backups of. pick chooses a
// part of them.
func (s *redisServer) evictLocks(pick int) {
	var keys []string
	for i, key := range s.Keys() {
		backedUp := strings.HasPrefix(key.Name, "pawl:{") && (strings.HasSuffix(key.Name, "}") || strings.HasSuffix(key.Name, "}:holds"))
		if s.Cache && backedUp && (i+pick)%(pick%3+1) == 0 {
			keys = append(keys, key.Name)
		}
	}
	if keys != nil {
		s.world.runner.Logf("the keys %s are evicted", keys)
		s.Do(wire.Command{Name: "DEL", Keys: keys})
	}
}

// permanent implements expiring.
func (s *redisServer) permanent() string {
	keys := slices.DeleteFunc(s.Keys(), func(key redismodel.Key) bool {
		if lock, isBackup := strings.CutPrefix(key.Name, "pawl:backups:"); isBackup { // A sweep finds it by the index.
			return s.Do(wire.Command{Name: "ZSCORE", Keys: []string{"pawl:backups"}, Args: []string{lock}}).Value != nil
		}
		if key.Name == "pawl:backups" {
			return s.Cache
		}
		// The other layouts keep counters, and what Redisson itself never expires.
		return key.Expires || s.layout != ownLayout && (key.Type == "string" || strings.HasSuffix(key.Name, ":timeout"))
	})
	if len(keys) == 0 {
		return ""
	}
	return fmt.Sprintf("the %s %s has no TTL", keys[0].Type, keys[0].Name)
}
