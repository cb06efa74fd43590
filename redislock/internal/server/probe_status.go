package server

import (
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file has the status of a primary, and renews it while that is in use.

const (
	refreshInterval = 10 * time.Second
	catchUpInterval = time.Second // while the status is about to change
)

// status is what a probe has read from a server, and what it has decided. It is not changed once it is stored.
type status struct {
	policy
	runID           string         // "": INFO is refused
	sources         *sync.Map      // of *Script to its source for this run: see Server.sourceFor
	at              driver.Instant // of its probe
	started         driver.Instant // at the latest
	replacedRun     bool           // this Server has known an earlier run
	promoted        bool           // it was a replica
	writableReplica bool
	needsStamps     bool // see Server.stampSoon

	infoInScripts bool
	hasEvicted    bool
	settings      string // see assumptions
	restartCheck  string // see restartCheckOf
}

var noStatus status

// newStatus returns the status for a reading. It keeps what the one before knows of the same run.
func newStatus(before *status, r *reading, m mode) *status {
	info := r.info
	st := &status{policy: decide(r), runID: info["run_id"], sources: new(sync.Map), at: r.at,
		started: r.at.Add(-uptimeOf(info)), replacedRun: r.isNewRun(), promoted: wasReplica(info),
		writableReplica: info["role"] == "slave" && info["slave_read_only"] == "0",
		needsStamps:     m == single && info["aof_enabled"] == "0",
		infoInScripts:   r.infoInScripts, hasEvicted: leadingNumber(info["evicted_keys"]) > 0}
	st.settings = settingsOf(info, st.policy)
	if r.infoInScripts && (r.oneServer || r.hasSlots) { // Behind a proxy, a script may run on any shard.
		st.restartCheck = restartCheckOf(info)
	}

	if st.runID != "" && st.runID == before.runID {
		st.sources, st.started = before.sources, min(st.started, before.started)
		st.replacedRun = st.replacedRun || before.replacedRun
	}
	return st
}

// statusChanged is the code with which a script refuses its assumptions: see lua/checks.lua.
const statusChanged = "PAWLCHANGED"

// isTooOldFor reports whether r depends on settings that may have changed since the probe. A lease does not depend on them.
func (st *status) isTooOldFor(r *Request) bool {
	depends := (r.Script.backups != noBackups || r.Script.grants) && r.Priority != Renewal
	return depends && st.settings != "" && driver.Now().Sub(st.at) > refreshInterval
}

// assumptions returns the lines of INFO that the script of x must still find. They include the settings if the status is too
// old. That saves the first request after an idle time the round trip of a probe.
func (st *status) assumptions(x *exchange) (lines string) {
	if x.Script.grants {
		lines = st.restartCheck
	}
	if st.infoInScripts && st.isTooOldFor(&x.Request) {
		lines += st.settings
	}
	return lines
}

// settingsOf returns the lines of INFO on which a policy depends. A replica that is still loading makes the last one
// false, so that the next probe is not missed.
func settingsOf(info map[string]string, p policy) (lines string) {
	names := []string{"maxmemory", "maxmemory_policy"}
	if p.eviction == evictsNothing && p.backups.place == nowhere { // Eviction may be turned on, and off again.
		names = append(names, "evicted_keys")
	}
	for _, name := range names {
		if value := info[name]; value != "" {
			lines += name + ":" + value + " "
		}
	}
	if info["connected_slaves"] != "" {
		lines += "connected_slaves:" + strconv.Itoa(p.replicas)
	}
	return lines
}

// refresh starts a probe of the shard of key if its status is getting old. Each script calls it, so an idle Server sends
// none.
func (s *Server) refresh(key string) {
	sh, now, interval := s.shards.of(key), driver.Now(), refreshInterval
	st, last := sh.current(), sh.lastProbe.Load()
	mayGetMarker := st.replacedRun && !st.loss.found && now.Sub(st.started) < maxHoldBack
	if st.loading || mayGetMarker || sh.replication.isUnsettled(driver.Instant(last), now) {
		interval = catchUpInterval
	}
	if last == 0 || now.Sub(driver.Instant(last)) < interval || !sh.lastProbe.CompareAndSwap(last, int64(now)) {
		return
	}

	depth := statusOnly
	if riskOf(st.eviction, s.backups()) == behindProxy { // A failover can make one server look like several.
		depth = withTopology
	}
	s.startProbe(s.probeKeyFor(key), depth)
}
