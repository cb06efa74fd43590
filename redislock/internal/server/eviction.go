package server

import (
	"errors"
	"strings"
)

// This file decides whether scripts keep backups of holds and results, and names their keys.
// lua/lib/backups.lua reads and writes them. They have no TTL, so no volatile-* policy evicts them.

// eviction is how a server treats keys when it is full, and what the scripts do about that.
type eviction struct {
	backups  bool      // scripts keep backups
	slots    bool      // each slot has its own index
	obstacle *obstacle // why the server may evict a result in spite of them; nil: it does not
}

// obstacle is a reason why results cannot be protected.
type obstacle struct{ cause, remedy string }

var (
	allKeys = &obstacle{"its maxmemory-policy, such as allkeys-lru, can evict any key",
		"set maxmemory-policy to volatile-lru (a full server then refuses writes if the application's keys have no TTL)"}
	behindProxy = &obstacle{"pawl keeps no backups with shards behind a proxy, Options.NoMerging or braces in the prefix " +
		"that are no hash tag", "set maxmemory-policy to noeviction, or give the locks another server"}
	notAllowed = &obstacle{"its user lacks the privileges to keep backups",
		"grant the privileges that the package documentation of redislock lists"}
)

// mayEvict reports whether a server has, or may have, a memory limit and a policy that deletes keys.
func mayEvict(info map[string]string) bool {
	readable := info["run_id"] != "" && productOf(info) == likeRedis
	return readable && info["maxmemory"] != "0" && info["maxmemory_policy"] != "noeviction"
}

// sparesKeysWithoutTTL reports whether a policy evicts only keys that have a TTL. Services that hide theirs use one.
func sparesKeysWithoutTTL(policy string) bool {
	return policy == "" || strings.HasPrefix(policy, "volatile-")
}

// hasSlots reports whether the server is a node of a cluster, whatever the client is.
func (s *Server) hasSlots(info map[string]string) bool {
	return s.Cluster || serverMode(info) == "cluster"
}

// findEviction returns the eviction of a server in mode m. Backups stay in use once they are, also after a change of
// the policy, since they may be all that is left of a result.
func (s *Server) findEviction(before eviction, info map[string]string, m mode, keys ownKeys) eviction {
	evicts, spares := mayEvict(info), sparesKeysWithoutTTL(info["maxmemory_policy"])
	e := eviction{slots: s.hasSlots(info)}
	hasEvicted := leadingNumber(info["evicted_keys"]) > 0

	wanted := evicts && spares || !evicts && hasEvicted && e.slots || keys.hasBackups
	placeable := m == single || e.slots && OneSlot(s.opts.Prefix)
	keeps := before.backups && (e.slots || !s.topology.crossSlot.Load())
	e.backups = keeps || wanted && placeable && !keys.backupsDenied

	switch {
	case !evicts:
	case !spares:
		e.obstacle = allKeys
	case e.backups:
	case keys.backupsDenied:
		e.obstacle = notAllowed
	default:
		e.obstacle = behindProxy
	}
	return e
}

// announceBackups calls OnBackups. The other primaries of a cluster have probably changed too, so it probes them first,
// and one call serves all.
func (s *Server) announceBackups() {
	for _, sh := range s.shards.probed() {
		if !sh.current().eviction.backups {
			run, _ := s.startProbe(s.keyAt(sh, s.probeKey()), statusOnly)
			s.awaitRun(s.Life, run)
		}
	}
	s.announcing.Store(false)
	s.OnBackups()
}

// protection returns the eviction of the server with a status, allowing for a CROSSSLOT since its probe.
func (s *Server) protection(st *status) eviction {
	e := st.eviction
	if e.backups && !e.slots && s.topology.crossSlot.Load() {
		e.backups, e.obstacle = false, behindProxy
	}
	return e
}

// anyBackups returns the eviction of a shard that has backups, or the zero value.
func (s *Server) anyBackups() eviction {
	for _, sh := range s.shards.probed() {
		if e := s.protection(sh.current()); e.backups {
			return e
		}
	}
	return eviction{}
}

// KeepsBackups reports whether the scripts keep backups, as far as the servers have been probed.
func (s *Server) KeepsBackups() bool { return s.anyBackups().backups }

// Unprotected returns the error for a Once that a script has refused, since the server of key may have evicted its result.
func (s *Server) Unprotected(key string) error {
	why := s.protection(s.shards.of(key).current()).obstacle
	if why == nil { // It was removed a moment ago.
		return errors.New("redis: the server's eviction policy has just changed")
	}
	return Invalid("a Once, a job or a request with an idempotency key could run twice: the server has evicted keys, and %s; "+
		"%s, or set Options.AllowRepeats if a repeat does no harm", why.cause, why.remedy)
}

// indexOf returns the key that lists the backups beside key.
func (s *Server) indexOf(e eviction, key string) string {
	if e.slots {
		return s.indexKey + slotTag(slotOf(key))
	}
	return s.indexKey
}

// lockOf returns the lock whose backup has this key, or the key itself if it is no backup.
func (s *Server) lockOf(key string, slots bool) string {
	lock, isBackup := strings.CutPrefix(key, s.indexKey+":")
	if isBackup && slots {
		_, lock, isBackup = strings.Cut(lock, "}:")
	}
	if !isBackup {
		return key
	}
	return lock
}
