package server

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file holds grants back after a restart that has lost data, until the leases that were lost have ended.
//
// A script that grants has the server's run ID in its text. After a restart its hash is unknown, whoever has loaded
// scripts meanwhile, and NOSCRIPT makes the Server probe before it sends the text. That probe compares the data with what
// this Server has seen of the earlier run: see probe_policy.go. If something is missing, it stores a marker, from
// which other processes learn of the loss.

// maxHoldBack limits the time after a restart in which nothing is granted, so that a long TTL causes no long outage.
const maxHoldBack = 30 * time.Second

// maxTokenAge is how long a token is evidence. Its key lives for a day.
const maxTokenAge = 12 * time.Hour

// evidence is what this Server has seen of the data of one run of a server.
type evidence struct {
	runID    string
	clock    int64         // the clock key at the last probe
	ttl      time.Duration // the longest of any hold; 0: none was seen
	token    int64         // the last one granted
	tokenKey string        // has that token or a higher one, unless the clock key has
	granted  driver.Instant
}

// sharedEvidence is the evidence of a shard.
type sharedEvidence struct {
	mu sync.Mutex
	evidence
	stamping atomic.Bool // see stampSoon
}

func (e *sharedEvidence) get() evidence {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.evidence
}

func (e *sharedEvidence) recordHold(ttl time.Duration, token int64, tokenKey string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ttl = max(e.ttl, ttl)
	if token != 0 {
		e.token, e.tokenKey, e.granted = token, tokenKey, driver.Now()
	}
}

func (e *sharedEvidence) recordProbe(runID string, clock int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.runID != runID {
		e.token = 0
	}
	e.runID, e.clock = runID, clock
}

// RecordHold records the response to an acquisition: the server has a hold that lasts for ttl. token is 0 unless it was
// granted.
func (s *Server) RecordHold(r *Request, ttl time.Duration, token int64) {
	sh := s.shards.of(r.Keys[0])
	sh.evidence.recordHold(ttl, token, r.TokenKey)
	if r.TokenKey == "" && sh.current().needsStamps {
		s.stampSoon(&sh.evidence)
	}
}

var stampScript = Load(common, "stamp").WithClock()

// stampDelay is shorter than the life of a receipt, and longer than most processes that acquire one lock.
const stampDelay = 5 * time.Second

// stampSoon advances the clock key for a layout without tokens. Such a layout would leave no key, and a clean restart of
// a database without keys looks like one that has lost them all.
func (s *Server) stampSoon(e *sharedEvidence) {
	if e.stamping.Load() || e.stamping.Swap(true) {
		return
	}
	s.calls.Go(func() {
		due := task.Sleep(s.Life, stampDelay)
		e.stamping.Store(false)
		if due {
			reply, _ := s.Do(s.Life, Request{Script: stampScript, Keys: []string{s.probeKey()}})
			e.recordHold(0, leadingNumber(reply.String()), s.clockKey)
		}
	})
}

// markerKey returns the key that tells other processes of a loss. Its value is loss.ttl in milliseconds.
func (s *Server) markerKey(sh *shard, hasSlots bool) string {
	key := markedKey(s.opts.Prefix, "restarted")
	if hasSlots {
		return sh.keyAt(key)
	}
	return key
}

// publishLoss stores the marker of a loss that the probe has found by its own evidence.
func (p *prober) publishLoss(st *status) {
	left := max(st.started.Add(maxHoldBack).Sub(driver.Now()), time.Millisecond)
	p.send(p.Life, &Request{Keys: []string{p.markerKey(p.shard, p.reading.hasSlots)}, Priority: Renewal,
		Args: []string{"SET", cmp.Or(Millis(st.loss.ttl), "0"), "PX", Millis(left)}}, soon(p.deadline))
}

// mayGrant returns why the server of x must grant nothing now, or nil. It blocks only for a writable replica.
func (s *Server) mayGrant(ctx context.Context, x *exchange) error {
	key := x.Keys[0]
	if st := s.shards.of(key).current(); st.writableReplica {
		x.runID = st.runID
		if err := s.renewStatus(ctx, x); err != nil {
			return err
		}
	}

	st := s.shards.of(key).current()
	if st.writableReplica {
		s.reset(ctx, key, atReplica)
		return outcome.NotApplied(errors.New("redis: the server is a writable replica; locks need the primary"))
	}
	// A quorum has its own rule, and restores its holds at such a member.
	if e := st.holdBack(x.Timeout); e != nil && !ballot.InQuorum(ctx) {
		return outcome.NotApplied(e)
	}
	return nil
}

// ReportHoldBack follows the inspection of the lock with this key: see driverkit.WatchHoldBack.
func (s *Server) ReportHoldBack(ctx context.Context, key string) {
	driverkit.ReportHoldBack(ctx, s.shards.of(key).current().holdBack(0))
}

// holdBack returns why a request with a TTL must wait for the leases that the server has lost, or nil.
func (st *status) holdBack(ttl time.Duration) *driverkit.HoldBackError {
	until := st.started.Add(min(max(ttl, st.loss.ttl), maxHoldBack))
	switch {
	case !st.loss.found, until.Until() <= 0:
		return nil
	case st.promoted:
		return &driverkit.HoldBackError{Until: until, Cause: "redis: a failover has promoted a replica that lacked the latest locks"}
	}
	return &driverkit.HoldBackError{Until: until, Cause: "redis: the server has restarted and lost data",
		Remedy: "an append-only file prevents that"}
}

// restartCheckOf returns a line of INFO that a restart changes, or "" if NOSCRIPT shows each restart. Before version 7, a
// server that has had replicas saves its scripts in its snapshot.
func restartCheckOf(info map[string]string) string {
	if leadingNumber(info["redis_version"]) >= 7 || info["repl_backlog_active"] != "1" {
		return ""
	}
	return "master_replid:" + info["master_replid"] + " "
}

// sourceFor returns what is sent for a script to the server with a status.
func (s *Server) sourceFor(script *Script, st *status) source {
	if !script.grants || st.runID == "" {
		return s.sourceOf(script)
	}
	if known, ok := st.sources.Load(script); ok {
		return known.(source)
	}
	made := newSource(s.sourceOf(script).text + "-- " + st.runID + "\n")
	st.sources.Store(script, made)
	return made
}
