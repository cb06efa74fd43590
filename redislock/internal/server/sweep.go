package server

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file removes the backups whose time is over, whoever has written them. They have no TTL.

const (
	sweepInterval = 10 * time.Second
	sweptBackups  = 100 // in one script, at most
	sweptSlots    = 512 // of a cluster in one sweep, so that a client visits all in about five minutes
)

var sweepScript = Load(common, "sweep")

// startSweeping sweeps from now until the Server is closed. It begins at once, since a process may live briefly, and in a
// cluster at a random slot, so that several clients are faster than one.
func (s *Server) startSweeping() {
	if s.sweeping.Swap(true) {
		return
	}
	s.calls.Go(func() {
		for part := rand.N(slotCount / sweptSlots); ; part++ {
			err := s.sweep(part * sweptSlots % slotCount)
			if errors.Is(err, driver.ErrClosed) || !task.Sleep(s.Life, sweepInterval) {
				return
			}
		}
	})
}

// sweep removes expired backups, in a cluster those of sweptSlots slots. What it fails to remove is left to a later one.
func (s *Server) sweep(firstSlot int) error {
	indexes := []string{s.indexKey}
	if s.anyBackups().slots {
		indexes = s.dueIndexes(firstSlot)
	}
	for _, index := range indexes {
		r := Request{Script: sweepScript, Keys: []string{index}, Args: []string{strconv.Itoa(sweptBackups)}, Slot: index}
		for removed := int64(sweptBackups); removed == sweptBackups; {
			reply, err := s.Do(s.Life, r)
			if refusal, _ := errors.AsType[wire.Refusal](err); misrouted(code(string(refusal))) {
				break // Its slot is migrating, perhaps for long. The others need not wait.
			} else if err != nil {
				return err
			}
			removed = reply.Int()
		}
	}
	return nil
}

// dueIndexes returns those indexes of sweptSlots slots that may list an expired backup.
func (s *Server) dueIndexes(first int) (due []string) {
	byShard, now := map[*shard][]wire.Command{}, strconv.FormatInt(time.Now().UnixMilli(), 10)
	for slot := first; slot < first+sweptSlots; slot++ {
		index := s.indexKey + slotTag(slot)
		sh := s.shards.of(index)
		byShard[sh] = append(byShard[sh],
			wire.Command{Name: "ZRANGEBYSCORE", Keys: []string{index}, Args: []string{"-inf", now, "LIMIT", "0", "1"}})
	}
	for _, cmds := range byShard {
		for i, result := range s.readAtNode(s.Life, cmds) {
			if result.Len() > 0 {
				due = append(due, cmds[i].Keys[0])
			}
		}
	}
	return due
}
