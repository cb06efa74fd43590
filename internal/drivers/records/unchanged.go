package records

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"github.com/pawl-lock/pawl/driver"
)

// scanCache remembers the records that scans have read, so that a stored result is not read by every sweep and listing
// of its window. It only leaves out reads: a delete is always decided on a new one. It keeps hashes in place of keys and
// versions, so that a record costs about 50 bytes.
type scanCache struct {
	mu      sync.Mutex
	records map[uint64]scannedVersion // by key
}

// scannedVersion is what stays true of a record for as long as its version is the same.
type scannedVersion struct {
	version   uint64
	keepUntil int64 // on the backend's clock: cleanup cannot delete it earlier
	mayBeHeld bool  // it has waiters, or holds other than a result
}

var hashSeed = maphash.MakeSeed()

func hash(s string) uint64 { return maphash.String(hashSeed, s) }

func (c *scanCache) add(found scanned, keepUntil int64) {
	isLock := func(h storedHold) bool { return h.Kind != driver.Once || !h.isKept() }
	mayBeHeld := found.Foreign != nil || len(found.doc.Queue) > 0 || slices.ContainsFunc(found.doc.Holds, isLock)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.records == nil {
		c.records = map[uint64]scannedVersion{}
	}
	c.records[hash(found.key)] = scannedVersion{hash(found.Version), keepUntil, mayBeHeld}
}

// lookup reports whether the version of e has been read.
func (c *scanCache) lookup(e Entry) (v scannedVersion, unchanged bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, known := c.records[hash(e.Key)]
	return v, known && v.version == hash(e.Version)
}

// evict removes the records that cleanup may delete when the backend's clock shows now.
func (c *scanCache) evict(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.records, func(_ uint64, v scannedVersion) bool { return v.keepUntil <= now })
}
