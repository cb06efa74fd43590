package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// This file holds grants back after a restart that has lost data, until the leases that were lost have ended.
//
// A script that grants has the server's run ID in its text. After a restart its hash is unknown, whoever has loaded
// scripts meanwhile, and NOSCRIPT makes the Server probe before it sends the text. That probe compares the data with what
// this Server has seen of the earlier run. If something is missing, it stores a marker, from which other processes learn
// of the loss.

// maxHoldBack limits the time after a restart in which nothing is granted, so that a long TTL causes no long outage.
const maxHoldBack = 30 * time.Second

// witnessAge is how long a token is evidence. Its key lives for a day.
const witnessAge = 12 * time.Hour

// witness is what this Server has seen of the data of one run of a server.
type witness struct {
	mu sync.Mutex
	sighting
}

type sighting struct {
	runID    string
	clock    int64         // the clock key at the last probe
	ttl      time.Duration // the longest of any hold; 0: none was seen
	token    int64         // the last one granted
	tokenKey string        // has that token or a higher one, unless the clock key has
	granted  driver.Instant
}

// loss says whether the present run of a server lacks data of an earlier one.
type loss struct {
	found bool
	ttl   time.Duration // the longest TTL that the lost holds are known to have had
}

// Saw records the response to an acquisition: the server has a hold that lasts for ttl. token is 0 unless it was granted.
func (s *Server) Saw(r *Request, ttl time.Duration, token int64) {
	w := &s.shards.of(r.Keys[0]).witness
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ttl = max(w.ttl, ttl)
	if token != 0 {
		w.token, w.tokenKey, w.granted = token, r.TokenKey, driver.Now()
	}
}

// markerKey returns the key that tells other processes of a loss. Its value is loss.ttl in milliseconds.
func (s *Server) markerKey(sh *shard) string {
	return s.keyAt(sh, markedKey(s.opts.Prefix, "restarted"))
}

// isYoung reports whether a server has started so recently that a loss would still hold grants back.
func (st *status) isYoung() bool {
	return st.runID != "" && driver.Now().Sub(st.started) < maxHoldBack
}

// startOf returns the latest instant at which a server may have started. It reports up to a second too much.
func startOf(info map[string]string) driver.Instant {
	return driver.Now().Add(-time.Duration(max(leadingNumber(info["uptime_in_seconds"])-1, 0)) * time.Second)
}

// findLoss sets st.loss, and updates the witness of the shard.
func (s *Server) findLoss(sh *shard, st *status, info map[string]string, keys ownKeys, deadline time.Time) error {
	if info["role"] == "slave" { // The verdict is about the next primary.
		return nil
	}
	if keys.marker != "" {
		st.loss = loss{true, max(st.loss.ttl, time.Duration(leadingNumber(keys.marker))*time.Millisecond)}
	}
	var clock int64
	if clockText.MatchString(keys.clock) {
		clock = leadingNumber(keys.clock)
	}

	w := &sh.witness
	w.mu.Lock()
	seen := w.sighting
	w.mu.Unlock()
	if seen.runID != "" && seen.runID != st.runID && st.isYoung() {
		lost, err := s.lacks(seen, info, clock, deadline)
		if err != nil {
			return err
		}
		if lost {
			st.loss = loss{true, max(st.loss.ttl, seen.ttl)}
			left := max(st.started.Add(maxHoldBack).Sub(driver.Now()), time.Millisecond)
			s.send(s.Life, &Request{Keys: []string{s.markerKey(sh)}, Priority: Renewal,
				Args: []string{"SET", cmp.Or(Millis(st.loss.ttl), "0"), "PX", Millis(left)}}, soon(deadline))
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.runID != st.runID {
		w.token = 0
	}
	w.runID, w.clock = st.runID, clock
	return nil
}

// lacks reports whether a server that has just started lacks what was seen before.
func (s *Server) lacks(seen sighting, info map[string]string, clock int64, deadline time.Time) (bool, error) {
	wasReplica := strings.Trim(info["master_replid2"], "0") != ""
	startedEmpty := info["aof_enabled"] == "0" && info["rdb_last_load_keys_loaded"] == "0" && !wasReplica // Redis 7
	switch {
	case clock < seen.clock, startedEmpty && seen.ttl > 0:
		return true, nil
	case clock >= seen.token, driver.Now().Sub(seen.granted) > witnessAge:
		return false, nil
	}

	recorded, err := s.send(s.Life, &Request{Keys: []string{seen.tokenKey}, Args: []string{"GET"}, Priority: Renewal}, deadline)
	if isFinal(err) {
		return false, nil
	}
	return leadingNumber(recorded.String()) < seen.token, err
}

// leadingNumber returns the decimal number that text begins with, or 0.
func leadingNumber(text string) int64 {
	n, _ := strconv.ParseInt(text[:len(text)-len(strings.TrimLeft(text, "0123456789"))], 10, 64)
	return n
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
	if !st.loss.found || ballot.InQuorum(ctx) { // A quorum has its own rule, and restores its holds at such a member.
		return nil
	}
	left := st.started.Add(min(max(x.Timeout, st.loss.ttl), maxHoldBack)).Sub(driver.Now())
	if left <= 0 {
		return nil
	}
	return outcome.NotApplied(fmt.Errorf("redis: the server has restarted and lost data, so nothing is granted for another %v, "+
		"until the leases that it has lost have ended; an append-only file prevents that", left.Round(100*time.Millisecond)))
}

// runLineOf returns a line of INFO that a restart changes, or "" if NOSCRIPT shows each restart. Before version 7, a server
// that has had replicas saves its scripts in its snapshot.
func runLineOf(info map[string]string) string {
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
