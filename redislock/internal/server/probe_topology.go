package server

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file finds out whether the server holds all keys or is one of several shards. That decides which keys a script
// may use together.

// mode says which keys a script may use together.
type mode uint8

const (
	unverified mode = iota // there may be shards: one name per script, and its keys in one slot
	single                 // one server holds all keys
	sharded                // as unverified; and subscribers at other servers cannot be counted
)

const (
	probeTags     = 32               // hash tags that must all lead to the same server
	probeInterval = 20 * time.Second // after this, the evidence is renewed in the background
	probeMaxAge   = 30 * time.Second // after this, names are not merged until it is
)

// identify replies with the server that runs it. It is short, since one probe sends it probeTags times.
const identify = `local info = redis.pcall('INFO', 'server')
return type(info) == 'string' and string.match(info, 'run_id:(%w+)') or ''`

// findings are what a probe has found out about all servers behind the client.
type findings struct {
	mode      mode
	oneServer bool // has all keys, even if the client would not send several names in one script
	replica   bool
	product   product
	rewrite   rewrite
	at        driver.Instant // when the probe began
}

// topology is what is known about the servers behind the client. A proxy sends a script to the server of its first
// key, so names may share a script only with evidence that there is one server.
type topology struct {
	found       atomic.Pointer[findings]
	invalidated atomic.Int64 // the driver.Instant when a connection last failed
	crossSlot   atomic.Bool  // the server has refused keys of different slots
	notAtomic   atomic.Bool  // two scripts have run at the same time on one key
}

func (t *topology) mode() mode {
	switch f := t.found.Load(); {
	case t.crossSlot.Load():
		return sharded
	case f != nil:
		return f.mode
	}
	return unverified
}

func (t *topology) markSharded() { t.crossSlot.Store(true) }
func (t *topology) invalidate()  { t.invalidated.Store(int64(driver.Now())) }

// age returns how old the findings are. A reconnect makes them too old.
func (t *topology) age() time.Duration {
	f := t.found.Load()
	if f == nil || int64(f.at) < t.invalidated.Load() {
		return probeMaxAge
	}
	return driver.Now().Sub(f.at)
}

// Three functions say whether names may share a script. They differ in what they do about evidence that is too old.
//
//	function        called by                                      with old evidence
//	knownSingle     the merger, for a request that need not wait   returns false, and the request is sent alone
//	Single          a driver, before it builds a request           goes by it
//	requireSingle   retry, before each attempt of such a request   waits for a probe
//
// So only requireSingle decides safety: whoever has put several names into a request, it is not sent on old evidence.

// knownSingle reports whether fresh evidence shows one server. It never blocks, since the merger calls it under its
// mutex. It starts a probe if the evidence is getting old.
func (s *Server) knownSingle() bool {
	if s.Cluster || s.opts.NoMerging || s.topology.crossSlot.Load() {
		return false
	}
	age := s.topology.age()
	if age >= probeInterval {
		s.startProbe(s.probeKey(), withTopology)
	}
	return age < probeMaxAge && s.topology.mode() == single
}

// Single reports whether the last findings, however old, show one server. A driver calls it to choose the form of a
// request, such as one renewal for many names. It blocks only if the server was never probed.
func (s *Server) Single(ctx context.Context) bool {
	mayBeSingle := !s.Cluster && !s.opts.NoMerging // Otherwise no probe could change the result.
	neverProbed := s.topology.found.Load() == nil
	if mayBeSingle && neverProbed && s.Life.Ready(ctx) == nil {
		s.awaitProbe(ctx, s.probeKey())
	}
	return s.knownSingle() || s.topology.mode() == single
}

// requireSingle returns nil if a request with several names may be sent now. It blocks while the evidence is renewed.
func (s *Server) requireSingle(ctx context.Context) error {
	if s.knownSingle() {
		return nil
	}
	if s.topology.mode() == single {
		if err := s.awaitProbe(ctx, s.probeKey()); err != nil || s.topology.mode() == single {
			return err
		}
	}
	return outcome.NotApplied(errHasShards)
}

var errHasShards = errors.New("redis: the request has several names, and the server turned out to have shards")

// Sharded reports whether the keys of a script must be in one slot, as far as that is known.
func (s *Server) Sharded() bool { return s.Cluster || s.topology.mode() == sharded }

// serverMode returns "standalone", "cluster" or another mode from INFO. Valkey has renamed the field.
func serverMode(info map[string]string) string { return info["redis_mode"] + info["server_mode"] }

// probeShards checks whether keys under many hash tags all reach the server of the probe, and may be used together. It
// sends reads in the same pipeline, and returns their results unless they have none.
func (p *prober) probeShards(reads []wire.Command) (mode, []wire.Result, error) {
	info := p.reading.info
	if !p.reading.infoInScripts || info["run_id"] == "" || serverMode(info) == "" {
		return p.probeShardsByKey(), nil, nil
	}

	cmds := make([]wire.Command, probeTags+1)
	for i := range cmds {
		cmds[i] = wire.Command{Name: "EVAL", Script: identify, Keys: []string{p.taggedKey(i)}}
	}
	cmds[probeTags].Keys = append(cmds[probeTags].Keys, cmds[0].Keys[0]) // two slots
	results := p.pipeline(slices.Concat(reads, cmds))
	if len(results) < len(reads)+len(cmds) {
		return unverified, nil, p.translate(results[0].Err)
	}

	m, read := single, results[:len(reads)]
	for i, result := range results[len(reads):] {
		refusal, refused := errors.AsType[wire.Refusal](result.Err)
		_, transient := transients[code(string(refusal))]
		// A temporary failure says nothing about shards. The last command is the exception: it has keys of two
		// slots, which a proxy may reject in any way.
		temporary := result.Err != nil && (!refused || transient)
		inconclusive := temporary && i < probeTags
		switch {
		case code(string(refusal)) == "MOVED", inconclusive:
			return unverified, nil, p.translate(result.Err)
		case code(string(refusal)) == "NOPERM":
			return unverified, read, nil
		case result.String() != info["run_id"] || serverMode(info) != "standalone":
			m = sharded
		}
	}

	if m == single && p.opts.NoMerging {
		m = unverified
	}
	return m, read, nil
}

func (p *prober) taggedKey(i int) string { return p.probeKey() + ":{" + strconv.Itoa(i) + "}" }

// The scripts of probeShardsByKey. The deletion lets the first write on a full server.
const (
	writeKey = `redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[1], '', 'PX', '5000') return 1`
	findKey  = `return redis.call('EXISTS', KEYS[2])`
	dropKey  = `return redis.call('DEL', KEYS[1])`
)

// probeShardsByKey is probeShards for scripts that cannot tell which server runs them. One writes a key, which the others
// must find. Any failure leaves the mode unverified, so that a server which refuses writes can still be read.
func (p *prober) probeShardsByKey() mode {
	if p.opts.NoMerging {
		return unverified
	}

	key := p.taggedKey(probeTags)
	cmds := []wire.Command{{Name: "EVAL", Script: writeKey, Keys: []string{key}}}
	for i := range probeTags {
		cmds = append(cmds, wire.Command{Name: "EVAL", Script: findKey, Keys: []string{p.taggedKey(i), key}})
	}
	cmds = append(cmds, wire.Command{Name: "EVAL", Script: dropKey, Keys: []string{key}})
	if slices.ContainsFunc(p.pipeline(cmds), func(r wire.Result) bool { return r.Int() != 1 }) {
		return unverified
	}
	return single
}
