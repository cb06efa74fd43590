package server

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file removes the backups whose time is over, whoever has written them. They have no TTL.
//
// A cluster has an index in each slot, and reading all of them often would be most of an idle client's load. So a sweep
// reads a few in turn, and those in which a result of this Server has just expired.

const (
	sweepInterval = 10 * time.Second
	sweptBackups  = 100           // in one script, at most
	slotsInTurn   = 32            // in one sweep, so that a client visits all in 85 minutes
	maxTracked    = 2 * time.Hour // a result that is kept for longer is left to that turn
	maxPipelined  = 512           // reads of indexes
)

var sweepScript = Load(common, "sweep")

// sweeper has the slots in which results of this Server expire.
type sweeper struct {
	started atomic.Bool

	mu    sync.Mutex
	slots map[driver.Instant]*slotSet // by the multiple of sweepInterval before which they expire
}

type slotSet [slotCount / 64]uint64

// track notes that a backup beside key expires after keep.
func (w *sweeper) track(key string, keep time.Duration) {
	if keep > maxTracked {
		return
	}
	const interval = driver.Instant(sweepInterval)
	at, slot := (driver.Now().Add(keep+maxTimeout)/interval+1)*interval, slotOf(key)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.slots == nil {
		w.slots = map[driver.Instant]*slotSet{}
	}
	if w.slots[at] == nil {
		w.slots[at] = new(slotSet)
	}
	w.slots[at][slot/64] |= 1 << (slot % 64)
}

// takeDue returns the slots whose tracked backups have expired, and forgets them.
func (w *sweeper) takeDue() (slots []int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for at, set := range w.slots {
		if at.Until() > 0 {
			continue
		}
		for slot := range slotCount {
			if set[slot/64]&(1<<(slot%64)) != 0 {
				slots = append(slots, slot)
			}
		}
		delete(w.slots, at)
	}
	return slots
}

// startSweeping sweeps from now until the Server is closed. It begins at once, since a process may live briefly, and in a
// cluster at a random slot, so that several clients are faster than one.
func (s *Server) startSweeping() {
	if s.sweeper.started.Swap(true) {
		return
	}
	s.calls.Go(func() {
		for first := rand.N(slotCount); ; first += slotsInTurn {
			err := s.sweep(append(s.sweeper.takeDue(), slotRange(first, slotsInTurn)...))
			if errors.Is(err, driver.ErrClosed) || !task.Sleep(s.Life, sweepInterval) {
				return
			}
		}
	})
}

// SweepAll removes the expired backups of all slots.
func (s *Server) SweepAll() error { return s.sweep(slotRange(0, slotCount)) }

func slotRange(first, n int) (slots []int) {
	for i := range n {
		slots = append(slots, (first+i)%slotCount)
	}
	return slots
}

// sweep removes expired backups, in a cluster those of some slots. What it fails to remove is left to a later one.
func (s *Server) sweep(slots []int) error {
	indexes := []string{s.indexKey}
	if s.backups().place == indexPerSlot {
		indexes = s.dueIndexes(slots)
	}
	for _, index := range indexes {
		r := Request{Script: sweepScript, Keys: []string{index}, Args: []string{strconv.Itoa(sweptBackups)}, Slot: index}
		for removed := int64(sweptBackups); removed == sweptBackups; {
			reply, err := s.Do(s.Life, r)
			if misrouted(codeOf(err)) {
				break // Its slot is migrating, perhaps for long. The others need not wait.
			} else if err != nil {
				return err
			}
			removed = reply.Int()
		}
	}
	return nil
}

// dueIndexes returns those indexes of some slots that may list an expired backup.
func (s *Server) dueIndexes(slots []int) (due []string) {
	byShard, now := map[*shard][]wire.Command{}, strconv.FormatInt(time.Now().UnixMilli(), 10)
	for _, slot := range slots {
		index := s.indexKey + slotTag(slot)
		sh := s.shards.of(index)
		byShard[sh] = append(byShard[sh],
			wire.Command{Name: "ZRANGEBYSCORE", Keys: []string{index}, Args: []string{"-inf", now, "LIMIT", "0", "1"}})
	}

	for _, all := range byShard {
		for cmds := range slices.Chunk(all, maxPipelined) {
			for i, result := range s.readAtNode(s.Life, cmds) {
				if result.Len() > 0 || misrouted(codeOf(result.Err)) { // The script follows a redirect.
					due = append(due, cmds[i].Keys[0])
				}
			}
		}
	}
	return due
}
