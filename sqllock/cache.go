package sqllock

import (
	"sync"
	"time"
)

const (
	maxCachedRows = 2000
	maxCachedSize = 16 << 10 // bytes of values in one row
)

// rowCache holds the last known version of rows that are in use, for [step.tryCachedWrite]. An entry may be
// stale: the compare-and-swap then fails, and the step reads the row.
type rowCache struct {
	mu   sync.Mutex
	rows map[string]cachedRow
}

type cachedRow struct {
	*record           // never modified
	written time.Time // when this driver wrote it; zero if it was read
}

// peek returns a row that must not be modified, or nil.
func (c *rowCache) peek(name string) *record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rows[name].record
}

// putRead stores the rows of a snapshot, except those that this driver has written since it was requested.
func (c *rowCache) putRead(s *snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range s.order {
		if !c.rows[r.Name].written.After(s.sent) {
			c.putLocked(r, time.Time{})
		}
	}
}

// putWritten stores a row that this driver has written.
func (c *rowCache) putWritten(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(r, time.Now())
}

// putNotified stores a row that came with a notification, unless a later version is cached.
func (c *rowCache) putNotified(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if row, ok := c.rows[r.Name]; !ok || row.changedAt <= r.changedAt {
		c.putLocked(r, time.Now())
	}
}

func (c *rowCache) putLocked(r *record, written time.Time) {
	delete(c.rows, r.Name)
	if !cacheable(r) {
		return
	}
	if c.rows == nil {
		c.rows = make(map[string]cachedRow)
	}
	makeRoom(c.rows)
	c.rows[r.Name] = cachedRow{r.clone(), written}
}

// makeRoom evicts an arbitrary entry of a map that is full.
func makeRoom[V any](byName map[string]V) {
	if len(byName) < maxCachedRows {
		return
	}
	for name := range byName {
		delete(byName, name)
		return
	}
}

// cacheable leaves out free rows, which the fast path acquires without reading them, and large values.
func cacheable(r *record) bool {
	if len(r.Queue) == 0 && len(r.Holds) == 1 && r.Holds[0].IsKept() {
		return false // Nobody renews or releases it.
	}
	size := 0
	for _, h := range r.Holds {
		size += len(h.Value)
	}
	return r.err == nil && !r.Free() && size <= maxCachedSize
}

func (c *rowCache) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.rows, name)
}
