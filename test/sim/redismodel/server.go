// Package redismodel is a model of one Redis 7.0 server for the simulator. It runs pawl's real Lua scripts, and expires
// keys by the clock of package time, so it works in a testing/synctest bubble. Tests of how Redis behaves use a real
// server instead.
//
// It has the commands and options that pawl uses, and their close relatives. It reports any other one to
// [Server.OnProblem]. It has no Cluster, failover, ACL or persistence. Its Lua is gopher-lua, which converts a
// large number to text without the exponent that Redis would write.
package redismodel

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Server is one server. Its methods may be called concurrently. Set its fields before the first call.
type Server struct {
	// OnProblem receives commands that the model lacks, and errors of scripts.
	OnProblem func(text string)
	// Proxy makes INFO describe a proxy in front of shards.
	Proxy bool
	// Cache makes INFO describe a memory limit with the policy volatile-lru. Nothing is evicted by itself.
	Cache bool
	// Replicas is how many INFO lists. They have no data, and only respond to WAIT.
	Replicas int

	mu            sync.RWMutex // with a Mutex, at which the simulator switches goroutines, String would change a run
	name          string
	keys          map[string]*value
	scripts       map[string]bool // by hash
	subscriptions []*Subscription
	restarts      int
	loaded        int // keys, at the last restart
	written       int // commands: the offset of the replication
	acknowledged  int // that offset when the replicas began to lag
	started       time.Time
	offset        time.Duration // of its clock
	now           time.Time     // frozen during a command
	full          int           // how many callers of Fill have not ended it
	lagging       int           // the same for Lag
	scriptWrote   bool          // the running script has written, so that maxmemory no longer stops it
}

// New returns an empty server. Its run IDs begin with name, which is alphanumeric.
func New(name string, onProblem func(text string)) *Server {
	return &Server{OnProblem: onProblem, name: name, keys: map[string]*value{}, scripts: map[string]bool{},
		started: time.Now()}
}

// lock locks the server and reads its clock.
func (s *Server) lock() {
	s.mu.Lock()
	s.now = time.Now().Add(s.offset)
}

// Do executes a command.
func (s *Server) Do(cmd wire.Command) wire.Result {
	s.lock()
	defer s.mu.Unlock()
	if cmd.Name == "EVAL" && cmd.Script == "" && cmd.Args[1] == "0" { // written as an ordinary command
		cmd = wire.Command{Name: cmd.Name, Script: cmd.Args[0], Args: cmd.Args[2:]}
	}
	var reply any
	if cmd.Script != "" {
		reply = s.eval(cmd)
	} else {
		reply = s.execute(cmd.Name, slices.Concat(cmd.Keys, cmd.Args))
	}
	s.scriptWrote = false
	switch r := reply.(type) {
	case wire.Refusal:
		return wire.Result{Err: r}
	case status:
		reply = string(r)
	}
	return wire.Result{Reply: wire.Reply{Value: reply}}
}

// Restart drops the scripts and subscriptions, and changes the run ID. It keeps the keys.
func (s *Server) Restart() {
	s.lock()
	defer s.mu.Unlock()
	s.restartLocked()
}

// RestartEmpty is Restart without the keys.
func (s *Server) RestartEmpty() {
	s.lock()
	defer s.mu.Unlock()
	clear(s.keys)
	s.restartLocked()
}

func (s *Server) restartLocked() {
	clear(s.scripts)
	s.restarts++
	s.loaded = len(s.liveKeys())
	s.started = s.now
	for _, sub := range s.subscriptions {
		sub.OnDrop()
	}
	s.subscriptions = nil
}

// StepClock sets the server's clock ahead, or back if d is negative.
func (s *Server) StepClock(d time.Duration) {
	s.update(func() {
		s.liveKeys() // a key that has expired stays deleted
		s.offset += d
	})
}

// Fill puts the server at maxmemory, with the policy noeviction, until end is called.
func (s *Server) Fill() (end func()) {
	s.update(func() { s.full++ })
	return func() { s.update(func() { s.full-- }) }
}

// Lag keeps the server's replicas from confirming writes until end is called.
func (s *Server) Lag() (end func()) {
	s.update(func() {
		if s.lagging == 0 {
			s.acknowledged = s.written
		}
		s.lagging++
	})
	return func() { s.update(func() { s.lagging-- }) }
}

func (s *Server) update(f func()) {
	s.lock()
	defer s.mu.Unlock()
	f()
}

// Key describes a key.
type Key struct {
	Name, Type string
	Expires    bool
}

// Keys returns the keys that have not expired, sorted.
func (s *Server) Keys() []Key {
	s.lock()
	defer s.mu.Unlock()
	var keys []Key
	for _, name := range s.liveKeys() {
		keys = append(keys, Key{name, s.keys[name].kind, s.keys[name].expires != 0})
	}
	return keys
}

func (s *Server) liveKeys() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.keys)), func(key string) bool { return s.find(key) == nil })
}

// String lists the keys with their values, one on each line.
func (s *Server) String() string {
	s.lock()
	defer s.mu.Unlock()
	var b strings.Builder
	for _, key := range s.liveKeys() {
		fmt.Fprintf(&b, "\n\t\t%s, TTL %v: %v", key, pttl(s, []string{key}), s.keys[key])
	}
	return b.String()
}
