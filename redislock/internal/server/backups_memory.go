package server

import (
	"math"
	"strings"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file estimates how much memory backups take, and how much a server has left for them.

// BackupSize estimates the memory of the backup of a lock whose records have so many bytes.
func BackupSize(lock string, records int) int64 {
	const overhead = 350 // of a hash, and of a member of the index
	return int64(overhead + 2*len(lock) + records + records/8)
}

// Room is the memory that a primary has left, in bytes.
type Room struct {
	Free      int64 // before it evicts a key
	Evictable int64 // what it can gain by evicting all keys that have a TTL
	Hidden    bool  // the server does not show its limit, so the others are 0
}

// minRoom is taken to be there on a server that hides its limit. A single ordinary write can take as much.
const minRoom = 1 << 20

// Spare returns the memory that can be taken without harm to the application. The other half of what is free allows for
// its writes. A full cache has nothing free, and loses only the next few keys that it would evict anyway.
func (r Room) Spare() int64 {
	if r.Hidden {
		return minRoom
	}
	return max(r.Free/2+r.Evictable/20, 0)
}

// roomOf estimates the room of a server with n backups of a total size. It assumes that the other keys are of equal size.
func roomOf(info map[string]string, n, size int64) Room {
	limit, used := leadingNumber(info["maxmemory"]), leadingNumber(info["used_memory"])-leadingNumber(info["mem_not_counted_for_evict"])
	switch {
	case info["maxmemory"] == "0":
		return Room{Free: math.MaxInt64 / 2}
	case limit == 0:
		return Room{Hidden: true}
	case evictionOf(info) == evictsNothing:
		return Room{Free: limit - used}
	}

	var keys, withTTL int64
	for _, line := range info { // such as "db0:keys=10,expires=7,avg_ttl=0"
		if counts, ok := strings.CutPrefix(line, "keys="); ok {
			_, expires, _ := strings.Cut(counts, "expires=")
			keys, withTTL = keys+leadingNumber(counts), withTTL+leadingNumber(expires)
		}
	}
	others := max(used-leadingNumber(info["used_memory_startup"])-size, 0)
	return Room{Free: limit - used, Evictable: int64(float64(others) * float64(withTTL) / float64(max(keys-n, withTTL, 1)))}
}

// sampledBackups is how many backups are read to estimate the size of all.
const sampledBackups = 20

// room is roomOf for the server that has these backups.
func (s *Server) room(do node, info map[string]string, backups []string) Room {
	var size int64
	sample := backups[:min(len(backups), sampledBackups)] // SCAN has returned them in the order of their hashes.
	for _, key := range sample {
		records, _ := do("HGETALL", key)
		lock, _ := s.lockOf(key)
		size += BackupSize(lock, textLength(records.Value))
	}
	n := int64(len(backups))
	return roomOf(info, n, size*n/int64(max(len(sample), 1)))
}

// textLength returns the length of all texts in a reply, in RESP2 or RESP3.
func textLength(value any) (n int) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			n += textLength(element)
		}
	case map[string]any:
		for _, element := range v {
			n += textLength(element)
		}
	case map[any]any:
		for _, element := range v {
			n += textLength(element)
		}
	}
	return n + len(wire.Reply{Value: value}.String())
}
