package pawlotel

import (
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

const (
	minRefusals   = 3               // by one hold, before it counts
	maxRefusalGap = 5 * time.Minute // a hold is forgotten this long after its last refusal
	// A refusal names any one of a shared lock's holds. So another hold replaces the known one only after this long.
	replaceAfter    = 30 * time.Second
	maxBlockedNames = 1000 // per group
	evictionSample  = 8
)

// blockers measures for how long one hold has been turning away the callers of a group. No single wait shows that if
// callers only try, or wait briefly.
type blockers struct {
	mu     sync.Mutex
	byName map[string]blocker
}

// blocker is a hold that has refused callers.
type blocker struct {
	id          string // "" for a lease of this client
	token       int64  // 0: not known
	first, last time.Time
	refusals    int
}

func (b blocker) is(h pawl.Holder) bool {
	return b.id == h.ID && (b.token == h.Token || b.token == 0 || h.Token == 0)
}

// observe records the end of a wait.
func (bs *blockers) observe(e pawl.Event) {
	if e.Scheduled || e.Kind == "leader" { // These are meant to keep the other nodes out.
		return
	}
	if e.Op == pawl.Acquired || e.Op == pawl.Done {
		bs.forget(e.Name)
		return
	}
	held, ok := errors.AsType[*pawl.HeldError](e.Err)
	if !ok {
		return
	}
	isIdentified := held.Holder.ID != "" || held.Here
	if isIdentified && !watch.Kept(held.Holder) {
		bs.addRefusal(e.Name, held.Holder)
	}
}

func (bs *blockers) forget(name string) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	delete(bs.byName, name)
}

func (bs *blockers) addRefusal(name string, by pawl.Holder) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	now := time.Now()
	b, known := bs.byName[name]
	if !known {
		bs.makeRoomLocked()
	}
	if !known || !b.is(by) && now.Sub(b.last) > replaceAfter {
		b = blocker{id: by.ID, token: by.Token, first: now}
	}
	if b.is(by) {
		b.last = now
		b.refusals++
		bs.byName[name] = b
	}
}

// makeRoomLocked makes room for one more name. Of a random sample it evicts the name with the fewest refusals, so that
// many names that are each refused once do not hide a blocked one.
func (bs *blockers) makeRoomLocked() {
	if bs.byName == nil {
		bs.byName = map[string]blocker{}
	}
	if len(bs.byName) < maxBlockedNames {
		return
	}
	evicted, sampled := "", 0
	for name, b := range bs.byName {
		if sampled == 0 || b.refusals < bs.byName[evicted].refusals {
			evicted = name
		}
		sampled++
		if sampled == evictionSample {
			break
		}
	}
	delete(bs.byName, evicted)
}

// longest returns the longest time from the first refusal by a hold to its latest, in whole seconds.
func (bs *blockers) longest() (d time.Duration) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for name, b := range bs.byName {
		if time.Since(b.last) > maxRefusalGap {
			delete(bs.byName, name)
		} else if b.refusals >= minRefusals {
			d = max(d, b.last.Sub(b.first))
		}
	}
	return d.Truncate(time.Second)
}
