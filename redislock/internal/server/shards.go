package server

import (
	"cmp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file keeps what the probes have found out about each primary, and renews it while that is in use.

const (
	refreshInterval = 10 * time.Second
	catchUpInterval = time.Second // while replicas are online, and confirm nothing for the moment
)

// shard is the one server, or a primary of a cluster.
type shard struct {
	status    atomic.Pointer[status] // nil: it was never probed
	lastProbe atomic.Int64           // the driver.Instant when the last one began
	slot      atomic.Int32           // the lowest of its slots

	mu      sync.Mutex
	running *probeRun

	witness     witness
	replication replication
}

// status is what a probe has read from a server. It is not changed once it is stored.
type status struct {
	runID           string         // "": INFO is refused
	sources         *sync.Map      // of *Script to its source for this run: see Server.sourceFor
	at              driver.Instant // of its probe
	started         driver.Instant // at the latest
	writableReplica bool
	replicas        int    // that are online
	settings        string // see assumptions
	runLine         string // see runLineOf

	loss     loss
	eviction eviction
}

// current returns the status, or an empty one.
func (sh *shard) current() *status { return cmp.Or(sh.status.Load(), &noStatus) }

var noStatus status

// statusChanged is the code with which a script refuses its assumptions: see lua/checks.lua.
const statusChanged = "PAWLCHANGED"

// assumptions returns the lines of INFO that the script of x must still find. They include the settings if the status is too
// old to be trusted. That saves the first request after an idle time the round trip of a probe. A lease does not depend on them.
func (st *status) assumptions(x *exchange) (lines string) {
	if x.Script.grants {
		lines = st.runLine
	}
	depends := (x.Script.backups || x.Script.grants) && x.Priority != Renewal
	if depends && driver.Now().Sub(st.at) > refreshInterval {
		lines += st.settings
	}
	return lines
}

// settingsOf returns the lines of INFO on which backups and confirmation depend. A replica that is still loading makes
// the last one false, so that the next probe is not missed.
func settingsOf(info map[string]string) (lines string) {
	for _, name := range []string{"maxmemory", "maxmemory_policy"} {
		if value := info[name]; value != "" {
			lines += name + ":" + value + " "
		}
	}
	if info["connected_slaves"] != "" {
		lines += "connected_slaves:" + strconv.Itoa(len(onlineOffsets(info)))
	}
	return lines
}

// shards finds the shard of a key. A wrong result corrects itself, since a script that grants runs only on the server
// whose run ID it has: see restart.go.
type shards struct {
	first shard                             // has the slots that the table lacks
	table atomic.Pointer[[slotCount]*shard] // only in a cluster

	mu   sync.Mutex
	byID map[string]*shard // of the table, by the cluster's IDs of nodes
}

func (ss *shards) of(key string) *shard {
	if table := ss.table.Load(); table != nil {
		return cmp.Or(table[slotOf(key)], &ss.first)
	}
	return &ss.first
}

// probed returns the shards that are in use.
func (ss *shards) probed() (all []*shard) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byID == nil {
		return []*shard{&ss.first}
	}
	for _, sh := range ss.byID {
		if sh.status.Load() != nil {
			all = append(all, sh)
		}
	}
	return all
}

// locate returns the shard of key, which the server with runID has. If that is news, it reads the slot table first.
func (s *Server) locate(key, runID string, deadline time.Time) *shard {
	ss := &s.shards
	known := ss.of(key).status.Load()
	unexpected := known == nil && ss.of(key) == &ss.first || known != nil && known.runID != runID
	if !s.Cluster || !unexpected {
		return ss.of(key)
	}

	ranges, err := s.send(s.Life, &Request{Args: []string{"CLUSTER", "SLOTS"}, Priority: Renewal}, soon(deadline))
	if err != nil || ranges.Len() == 0 {
		return ss.of(key)
	}

	ss.mu.Lock()
	defer ss.mu.Unlock()
	table, byID := new([slotCount]*shard), map[string]*shard{}
	for r := range ranges.All {
		id := r.At(2).At(2).String()
		byID[id] = cmp.Or(byID[id], ss.byID[id], new(shard))
		for slot := max(r.At(0).Int(), 0); slot <= min(r.At(1).Int(), slotCount-1); slot++ {
			table[slot] = byID[id]
		}
	}
	for slot := slotCount - 1; slot >= 0; slot-- {
		if sh := table[slot]; sh != nil && (slot == 0 || table[slot-1] != sh) {
			sh.slot.Store(int32(slot))
		}
	}
	ss.byID = byID
	ss.table.Store(table)
	return ss.of(key)
}

// soon returns the deadline of a step without which a probe can go on.
func soon(deadline time.Time) time.Time {
	return time.Now().Add(min(time.Until(deadline)/2, 2*firstTimeout))
}

// keyAt returns the key with a name that belongs to the server of a shard as a whole.
func (s *Server) keyAt(sh *shard, name string) string {
	if !s.Cluster {
		return name
	}
	return name + slotTag(int(sh.slot.Load()))
}

// refresh starts a probe of the shard of key if its status is getting old. Each script calls it, so an idle Server sends
// none.
func (s *Server) refresh(key string) {
	sh, now, interval := s.shards.of(key), driver.Now(), refreshInterval
	last := sh.lastProbe.Load()
	if sh.replication.behind.Load() != 0 || sh.replication.trialIsDue(driver.Instant(last), now) {
		interval = catchUpInterval
	}
	if last == 0 || now.Sub(driver.Instant(last)) < interval || !sh.lastProbe.CompareAndSwap(last, int64(now)) {
		return
	}

	depth := statusOnly
	if sh.current().eviction.obstacle == behindProxy { // A failover can make one server look like several.
		depth = withTopology
	}
	s.startProbe(s.probeKeyFor(key), depth)
}
