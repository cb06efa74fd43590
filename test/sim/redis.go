package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/plain"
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
		return &redisServer{model, w, layout}
	}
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
	if s.layout == plainLayout {
		return plain.Over(client, nil, &plain.Options{Fenced: opts.Fenced, NoMerging: opts.NoMerging,
			NoMessages: opts.NoMessages, Logger: discard})
	}
	return redislock.Over(client, nil, s.layout == redissonLayout, opts)
}

func (s *redisServer) restartEmpty() { s.RestartEmpty() }

// keysOf returns the keys of a lock, without those of a schedule's ticks.
func (s *redisServer) keysOf(name string) []string {
	var keys []string
	for _, key := range s.Keys() {
		if strings.Contains(key.Name, name) && !strings.Contains(key.Name, name+"@") {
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
	key := keys[pick%len(keys)]
	s.world.runner.Logf("the key %s is evicted", key)
	s.Do(wire.Command{Name: "DEL", Keys: []string{key}})
}

// permanent implements expiring.
func (s *redisServer) permanent() string {
	keys := slices.DeleteFunc(s.Keys(), func(key redismodel.Key) bool {
		// The other layouts keep counters, and what Redisson itself never expires.
		return key.Expires || s.layout != ownLayout && (key.Type == "string" || strings.HasSuffix(key.Name, ":timeout"))
	})
	if len(keys) == 0 {
		return ""
	}
	return fmt.Sprintf("the %s %s has no TTL", keys[0].Type, keys[0].Name)
}
