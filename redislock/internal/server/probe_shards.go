package server

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file finds the primary that has a key.

// shard is the one server, or a primary of a cluster.
type shard struct {
	status    atomic.Pointer[status] // nil: it was never probed
	lastProbe atomic.Int64           // the driver.Instant when the last one began
	slot      atomic.Int32           // the lowest of its slots

	mu      sync.Mutex
	running *probeRun

	evidence    sharedEvidence
	replication replication
}

// current returns the status, or an empty one.
func (sh *shard) current() *status { return cmp.Or(sh.status.Load(), &noStatus) }

// keyAt returns a key with a name, in the lowest slot of sh.
func (sh *shard) keyAt(name string) string { return name + slotTag(int(sh.slot.Load())) }

// shards finds the shard of a key. A wrong result corrects itself, since a script that grants runs only on the server
// whose run ID it has: see restart.go.
type shards struct {
	first shard                             // has the slots that the table lacks
	table atomic.Pointer[[slotCount]*shard] // only if the slots have servers of their own

	mu   sync.Mutex
	byID map[string]*shard // of the table
}

func (ss *shards) of(key string) *shard {
	if table := ss.table.Load(); table != nil {
		return cmp.Or(table[slotOf(key)], &ss.first)
	}
	return &ss.first
}

func (ss *shards) hasSlots() bool { return ss.table.Load() != nil }

// listed returns the shards of the table.
func (ss *shards) listed() []*shard {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return slices.Collect(maps.Values(ss.byID))
}

// setOwners replaces the table. owners has the ID of the server of each slot, or "".
func (ss *shards) setOwners(owners *[slotCount]string) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	table, byID := new([slotCount]*shard), map[string]*shard{}
	for slot, id := range owners {
		if id != "" && byID[id] == nil {
			byID[id] = cmp.Or(ss.byID[id], new(shard))
			byID[id].slot.Store(int32(slot))
		}
		table[slot] = byID[id]
	}
	ss.byID = byID
	ss.table.Store(table)
}

// locate returns the shard of key, which the server with runID has. If that is unexpected, it reads the slot table first.
// It returns an error, with the shard, if it cannot tell whether there is one.
func (s *Server) locate(key, runID string, deadline time.Time) (*shard, error) {
	ss := &s.shards
	known := ss.of(key).status.Load()
	unexpected := known == nil && ss.of(key) == &ss.first || known != nil && known.runID != runID
	if !s.Cluster || !unexpected {
		return ss.of(key), nil
	}

	ranges, err := s.send(s.Life, &Request{Args: []string{"CLUSTER", "SLOTS"}, Priority: Renewal}, soon(deadline))
	switch {
	case ranges.Len() > 0:
		ss.setOwners(ownersOf(ranges.Reply))
	case isFinal(err):
		if owners, several := s.routedOwners(); several {
			ss.setOwners(owners)
		}
	case !ss.hasSlots():
		return ss.of(key), err
	}
	return ss.of(key), nil
}

// ownersOf decodes a reply of CLUSTER SLOTS.
func ownersOf(ranges wire.Reply) *[slotCount]string {
	owners := new([slotCount]string)
	for r := range ranges.All {
		id := "node " + r.At(2).At(2).String()
		for slot := max(r.At(0).Int(), 0); slot <= min(r.At(1).Int(), slotCount-1); slot++ {
			owners[slot] = id
		}
	}
	return owners
}

// routedOwners returns where the client sends each slot, for servers that report no slot table. go-redis has such
// clients: for Sentinels with reads from replicas, and for standalone shards. The ID of a server is its lowest slot, which
// unlike its address outlasts a failover.
func (s *Server) routedOwners() (_ *[slotCount]string, several bool) {
	owners, ids := new([slotCount]string), map[string]string{}
	for slot := range owners {
		addr := s.client.Pool(s.Life, slotTag(slot), wire.ForCommand)
		if ids[addr] == "" {
			ids[addr] = strconv.Itoa(slot)
		}
		owners[slot] = ids[addr]
	}
	return owners, len(ids) > 1
}

// soon returns the deadline of a step without which a probe can go on.
func soon(deadline time.Time) time.Time {
	return time.Now().Add(min(time.Until(deadline)/2, 2*firstTimeout))
}
