package server

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file keeps the decision about backups for all primaries, tells other processes of it, and names the keys.
// lua/lib/backups.lua reads and writes backups. They have no TTL, so no volatile-* policy evicts them.
//
// Backups are in use if the main index exists. The first process that writes one adds a member to that index which never
// expires, so that every later probe finds it.

// backupState is what the probes of all primaries have decided.
type backupState struct {
	mu      sync.Mutex // orders the changes of current
	current atomic.Pointer[backups]
	index   atomic.Uint32 // the indexState that was last read
	indexAt atomic.Int64  // the driver.Instant of the last attempt to read it
	copying atomic.Bool   // a call of OnBackups is under way
}

// backups returns what scripts do now, allowing for a CROSSSLOT since the last probe.
func (s *Server) backups() backups {
	b := s.backupState.current.Load()
	if b == nil || b.place == oneIndex && s.topology.crossSlot.Load() {
		return backups{}
	}
	return *b
}

// setBackups applies the decision of a probe. It comes before the status, with which requests can begin.
func (s *Server) setBackups(b backups, wasInUse bool) {
	state := &s.backupState
	state.mu.Lock()
	defer state.mu.Unlock()
	if !s.backups().areKept() { // Otherwise the probe of another primary may have decided meanwhile.
		state.current.Store(&b)
		if b.areKept() && wasInUse {
			s.callOnBackups()
		}
	}
	if b.areKept() {
		s.startSweeping()
	}
}

// prepareBackups precedes each script. Only one that may write a backup has the main index created, so that a program
// which only reads changes nothing.
func (s *Server) prepareBackups(ctx context.Context, r *Request, deadline time.Time) {
	if r.Script.backups == writesBackups && s.publishBackups(ctx, deadline) {
		s.callOnBackups()
	}
	if r.Keep > 0 && s.backups() == (backups{place: indexPerSlot}) { // If they are denied, no sweep would forget the slot.
		s.sweeper.track(r.Keys[0], r.Keep)
	}
}

// publishBackups creates the main index if it was missing, and reports whether it has. After a failure, the next probe
// finds it missing again.
func (s *Server) publishBackups(ctx context.Context, deadline time.Time) (created bool) {
	if !s.backups().areKept() || !s.backupState.index.CompareAndSwap(uint32(indexMissing), uint32(indexFound)) {
		return false
	}
	index := s.mainIndex(s.backups().place == indexPerSlot)
	reply, err := s.send(ctx, &Request{Keys: []string{index}, Args: []string{"ZADD", "+inf", ""}, Priority: Renewal}, soon(deadline))
	return err == nil && (reply.Int() == 1 || reply.Resent)
}

// callOnBackups starts OnBackups, unless it is running.
func (s *Server) callOnBackups() {
	if s.OnBackups != nil && !s.backupState.copying.Swap(true) {
		s.Life.Go(func() {
			defer s.backupState.copying.Store(false)
			s.OnBackups()
		})
	}
}

// KeepsBackups probes every primary, and reports whether backups are kept.
func (s *Server) KeepsBackups(ctx context.Context) (bool, error) {
	err := s.probeAll(ctx)
	return err == nil && s.backups().areKept(), err
}

// BeginBackups is KeepsBackups. If they are kept, other processes will keep them too.
func (s *Server) BeginBackups(ctx context.Context) (bool, error) {
	s.backupState.copying.Store(true) // The caller does the work of OnBackups.
	defer s.backupState.copying.Store(false)
	kept, err := s.KeepsBackups(ctx)
	if kept {
		s.publishBackups(ctx, time.Now().Add(maxTimeout))
	}
	return kept, err
}

// BackupClaimKey returns a key with which the callers of OnBackups in all processes can choose one.
func (s *Server) BackupClaimKey() string { return s.indexKey + "-scan" }

// Unprotected returns the error for a Once that a script has refused, since the server of key may have evicted its result.
func (s *Server) Unprotected(key string) error {
	why := riskOf(s.shards.of(key).current().eviction, s.backups())
	if why == nil { // It was removed a moment ago.
		return errors.New("redis: the server's eviction policy has just changed")
	}
	return Invalid("a Once, a job or a request with an idempotency key could run twice: the server has evicted keys, and %s; "+
		"%s, or set Options.AllowRepeats if a repeat does no harm", why.cause, why.remedy)
}

// mainIndex returns the only index, or that of slot 0. Unlike the lowest slot of a node, that outlasts a resharding.
func (s *Server) mainIndex(hasSlots bool) string {
	if hasSlots {
		return s.indexKey + slotTag(0)
	}
	return s.indexKey
}

// indexOf returns the key that lists the backups beside key.
func (s *Server) indexOf(p place, key string) string {
	if p == indexPerSlot {
		return s.indexKey + slotTag(slotOf(key))
	}
	return s.indexKey
}

// lockOf returns the lock whose backup has this key, and the place of that backup. Any other key is returned as it is.
func (s *Server) lockOf(key string) (string, place) {
	lock, isBackup := strings.CutPrefix(key, s.indexKey+":")
	if !isBackup {
		return key, nowhere
	}
	if _, inner, _ := strings.Cut(lock, "}:"); key == s.indexOf(indexPerSlot, inner)+":"+inner {
		return inner, indexPerSlot
	}
	return lock, oneIndex
}
