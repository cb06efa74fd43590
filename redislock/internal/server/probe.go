package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file probes a server: whether it can keep locks, and what its status is. Callers share the probe of a shard.

var probeScript = Load(common, "probe")

// depth says how much a probe finds out.
type depth uint8

const (
	statusOnly   depth = iota // but more if it meets another server than the last one
	withTopology              // also the findings
)

// probeRun is a probe in flight.
type probeRun struct {
	depth depth
	done  chan struct{}
	err   error
}

// probeKey returns a key that does not exist, except during requireAtomicScripts. It has the Server's ID, since the
// prefix may be the application's too.
func (s *Server) probeKey() string { return s.opts.Prefix + "probe:" + s.id }

// probeKeyFor returns the key with which to probe the server of a request's key.
func (s *Server) probeKeyFor(key string) string {
	if s.Cluster {
		return key
	}
	return s.probeKey()
}

// prepare waits for the first probe of the server of a script. Later ones run in the background.
func (s *Server) prepare(ctx context.Context, r *Request, deadline time.Time) error {
	// In a cluster, the probe that it joins may be of another node.
	for s.topology.found.Load() == nil || s.Cluster && s.shards.of(r.Keys[0]).status.Load() == nil {
		bounded, cancel := context.WithDeadline(ctx, deadline)
		err := s.awaitProbe(bounded, s.probeKeyFor(r.Keys[0]))
		cancel()
		if err != nil {
			return err
		}
	}
	s.refresh(r.Keys[0])
	return nil
}

// Verify probes the server now, and returns an error if it cannot keep locks. A cluster may have nodes that are down.
func (s *Server) Verify(ctx context.Context) error {
	err := s.awaitProbe(ctx, s.probeKey())
	otherNodesMayWork := s.Cluster && !isFinal(err) && ctx.Err() == nil // The probe has tried only one.
	switch {
	case err != nil && !otherNodesMayWork:
		return err
	case err == nil && s.topology.found.Load().replica && !s.Cluster:
		// This is not permanent: during a failover, the address of the primary may lead to a replica.
		return outcome.NotApplied(errors.New(transients["READONLY"]))
	}
	return nil
}

// startProbe starts a probe of the shard of key, unless one is in flight. It reports whether it has started one.
func (s *Server) startProbe(key string, d depth) (_ *probeRun, started bool) {
	sh := s.shards.of(key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.running != nil {
		return sh.running, false
	}

	run := &probeRun{depth: d, done: make(chan struct{})}
	sh.running = run
	sh.lastProbe.Store(int64(driver.Now()))
	s.calls.Go(func() {
		run.err = s.probe(key, d)
		sh.mu.Lock()
		defer sh.mu.Unlock()
		sh.running = nil
		close(run.done)
	})
	return run, true
}

// awaitProbe waits for a probe that renews the findings.
func (s *Server) awaitProbe(ctx context.Context, key string) error {
	for {
		run, _ := s.startProbe(key, withTopology)
		if err := s.awaitRun(ctx, run); err != nil || run.depth == withTopology {
			return err
		}
	}
}

// renewStatus follows an attempt of x that has cast doubt on the status of its server. It waits for a probe that begins
// after the call, unless one has found another run of the server by then.
func (s *Server) renewStatus(ctx context.Context, x *exchange) error {
	ctx, cancel := context.WithDeadline(ctx, x.deadline)
	defer cancel()

	for probes := 0; probes < 2 && s.shards.of(x.Keys[0]).current().runID == x.runID; probes++ {
		run, started := s.startProbe(s.probeKeyFor(x.Keys[0]), statusOnly)
		if err := s.awaitRun(ctx, run); err != nil || started {
			return err
		}
	}
	return nil
}

// awaitRun waits for the end of a probe. Its errors say that the caller's own request was not applied.
func (s *Server) awaitRun(ctx context.Context, run *probeRun) error {
	var err error
	select {
	case <-run.done:
		err = run.err
	case <-ctx.Done():
		err = fmt.Errorf("redis: no response: %w", context.Cause(ctx))
	case <-s.Life.Done():
		err = driverkit.ErrClosed
	}
	return outcome.NotApplied(err)
}

// probe stores the status of the server that has key. Requests wait for it, so it leaves a silent connection as they
// would. It then starts again, since the new connection may lead to another server.
func (s *Server) probe(key string, d depth) error {
	deadline := time.Now().Add(maxTimeout)
	for timeouts := 0; ; timeouts++ {
		err := s.probeOnce(key, d, deadline, timeouts)
		lastAttempt := time.Until(deadline) < firstTimeout || timeouts+1 == maxAttempts
		if !isTimeout(err) || lastAttempt {
			return err
		}
		if isLost(err) { // Otherwise it was waiting for a connection.
			s.reset(s.Life, key, unresponsive)
		}
	}
}

// probeOnce is one attempt of probe, after so many have timed out.
func (s *Server) probeOnce(key string, d depth, deadline time.Time, timeouts int) error {
	r := Request{Script: probeScript, Keys: []string{key}, Args: []string{"check version"}, Priority: Renewal, eval: true}
	if s.opts.AnyVersion {
		r.Args = nil
	}
	reply, err := s.send(s.Life, &r, deadline)
	f := &findings{at: driver.Now()}
	if s.Cluster {
		f.mode = sharded
	}
	refusal, _ := errors.AsType[wire.Refusal](err)
	if code(string(refusal)) == "NOPERM" && strings.Contains(string(refusal), "key") {
		s.shards.of(key).status.CompareAndSwap(nil, &noStatus) // The user may still have the keys of some names.
		s.topology.found.Store(f)
		return nil
	} else if err != nil {
		return err
	}

	info, got := parseInfo(reply.At(2).String()), reply.At(0).String()
	if reply.At(1).Int() != 1 {
		return Invalid("the server's version %s is too old: locks need Redis 6.2 or Valkey", info["redis_version"])
	}
	f.replica, f.product, f.rewrite = info["role"] == "slave", productOf(info), rewriteOf(key, got)

	sh := s.locate(key, info["run_id"], deadline)
	st := newStatus(sh.current(), info)
	if st.runID != sh.current().runID || s.topology.found.Load() == nil {
		d = withTopology
	}

	reads := s.ownKeyReads(sh, st, info, d)
	var results []wire.Result
	if d == withTopology {
		err = s.checkServer(f, &r, got, deadline)
	}
	if err == nil && d == withTopology && !s.Cluster {
		var alongside []wire.Command
		if got == key { // A hook may miss pipelines.
			alongside = reads.commands()
		}
		shards := exchange{deadline: deadline, timeout: s.latency.timeout(r.Priority) << timeouts}
		f.mode, results, err = s.probeShards(info, alongside, shards.nextLimit())
	} else {
		f.mode = max(f.mode, s.topology.mode())
	}
	if err != nil {
		return err
	}

	keys, err := s.readOwnKeys(reads, results, deadline)
	if err == nil {
		err = s.findLoss(sh, st, info, keys, deadline)
	}
	if err != nil {
		return err
	}
	st.eviction = s.findEviction(sh.current().eviction, info, f.mode, keys)
	if f.mode == single || s.Cluster { // Behind a proxy, a script may run on any shard.
		st.runLine = runLineOf(info)
	}
	sh.replication.observe(info)
	proxied := f.mode == sharded && !s.hasSlots(info) // The proxy may send WAIT to any server.
	if s.opts.Replicas == 0 && st.replicas > 0 && !proxied {
		s.tryWait(sh, key, got, deadline)
	}

	s.store(sh, st, f, d)
	return nil
}

// store ends a probe, and starts what its results call for. The status comes first, since requests begin with the findings.
func (s *Server) store(sh *shard, st *status, f *findings, d depth) {
	before := sh.status.Swap(st)
	sh.lastProbe.Store(int64(st.at)) // The probe may have begun at another shard.
	if d == withTopology {
		s.topology.found.Store(f)
	}

	if !st.eviction.backups {
		return
	}
	s.startSweeping()
	isNews := before != nil && !before.eviction.backups
	if isNews && s.OnBackups != nil && s.announcing.CompareAndSwap(false, true) {
		s.Life.Go(s.announceBackups)
	}
}

// newStatus returns a status with what INFO says, and with what an earlier one knows of the same run.
func newStatus(before *status, info map[string]string) *status {
	st := &status{runID: info["run_id"], sources: new(sync.Map), at: driver.Now(), started: startOf(info),
		replicas: len(onlineOffsets(info)), settings: settingsOf(info),
		writableReplica: info["role"] == "slave" && info["slave_read_only"] == "0"}
	if st.runID != "" && st.runID == before.runID {
		st.sources, st.started, st.loss = before.sources, min(st.started, before.started), before.loss
	}
	return st
}

// checkServer returns an error if a server cannot keep locks. r is the request of its probe, whose key it got as got.
func (s *Server) checkServer(f *findings, r *Request, got string, deadline time.Time) error {
	if (f.product == kvrocks || f.product == garnet) && !s.opts.AnyVersion {
		return Invalid("on Kvrocks and Garnet a key can expire in the middle of a script, which only plain keys " +
			"allow for: use layout=plain (package plain), or Redis or Valkey")
	}
	if f.product == garnet && !f.replica {
		if err := s.requireAtomicScripts(deadline); err != nil {
			return err
		}
	}
	if s.opts.Replicas <= 0 {
		return nil
	}

	r.pipeline = true
	other, err := s.send(s.Life, r, deadline)
	if err == nil && other.At(0).String() != got {
		return Invalid("a hook of the client rewrites the keys of commands, but not of the pipelines that " +
			"Options.Replicas needs; let it rewrite pipelines too, and in a cluster add it to each node's client")
	}
	return err
}

// ownKeys is what a probe has read of the keys that belong to no name.
type ownKeys struct {
	clock, marker string
	hasBackups    bool
	backupsDenied bool
}

// keyRead is one command of a probe, and what to do with its result.
type keyRead struct {
	command, key string
	store        func(*ownKeys, wire.Result)
}

type keyReads []keyRead

func (reads keyReads) commands() (cmds []wire.Command) {
	for _, r := range reads {
		cmds = append(cmds, wire.Command{Name: r.command, Keys: []string{r.key}})
	}
	return cmds
}

// ownKeyReads returns the reads that a probe needs. Without INFO, none of them would decide anything.
func (s *Server) ownKeyReads(sh *shard, st *status, info map[string]string, d depth) (reads keyReads) {
	if st.runID == "" {
		return nil
	}
	if !s.hasSlots(info) {
		reads = append(reads, keyRead{"GET", s.clockKey, func(k *ownKeys, r wire.Result) { k.clock = r.String() }})
	}
	if st.isYoung() {
		reads = append(reads, keyRead{"GET", s.markerKey(sh), func(k *ownKeys, r wire.Result) { k.marker = r.String() }})
	}
	if !sh.current().eviction.backups && (mayEvict(info) || d == withTopology) {
		reads = append(reads, keyRead{"ZCARD", s.keyAt(sh, s.indexKey), func(k *ownKeys, r wire.Result) {
			k.hasBackups, k.backupsDenied = r.Int() > 0, r.Err != nil
		}})
	}
	return reads
}

// readOwnKeys decodes the results of reads. It sends those that have none yet.
func (s *Server) readOwnKeys(reads keyReads, results []wire.Result, deadline time.Time) (keys ownKeys, _ error) {
	for i, read := range reads {
		var result wire.Result
		if i < len(results) {
			result = wire.Result{Reply: results[i].Reply, Err: s.translate(results[i].Err)}
		} else {
			response, err := s.send(s.Life, &Request{Keys: []string{read.key}, Args: []string{read.command}, Priority: Renewal}, deadline)
			result = wire.Result{Reply: response.Reply, Err: err}
		}
		if result.Err != nil && !isFinal(result.Err) {
			return keys, result.Err
		}
		read.store(&keys, result)
	}
	return keys, nil
}
