package pawlotel

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

const (
	minRefusals   = 3               // by one hold, before it counts
	maxRefusalGap = 5 * time.Minute // a hold is forgotten this long after its last refusal
	// A hold no longer counts once only other holds have refused callers for this long.
	replaceAfter    = 30 * time.Second
	maxBlockedNames = 1000 // per group
	maxBlockers     = 16   // per name
	evictionSample  = 8
)

// blockers measures for how long one hold has been turning away the callers of a group. No single wait shows that if
// callers only try, or wait briefly.
type blockers struct {
	mu     sync.Mutex
	byName map[string]blockedLock
}

// blockedLock has the holds that have refused callers since this client last acquired a lock.
type blockedLock struct {
	holds []blocker
	last  time.Time // of the latest refusal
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
		bs.addRefusal(e.Name, held.Holder, rememberFor(e.Kind))
	}
}

// rememberFor returns how long a hold is remembered while other holds refuse callers of a kind. Permits and writers can
// be refused by several holds at once. A refusal names only one of them, which changes as they are renewed.
func rememberFor(kind string) time.Duration {
	if kind == "permits" || kind == "write" {
		return maxRefusalGap
	}
	return replaceAfter
}

func (bs *blockers) forget(name string) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	delete(bs.byName, name)
}

func (bs *blockers) addRefusal(name string, by pawl.Holder, remember time.Duration) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	lock, known := bs.byName[name]
	if !known {
		bs.makeRoomLocked()
	}
	now := time.Now()
	lock.holds = slices.DeleteFunc(lock.holds, func(b blocker) bool { return !b.is(by) && now.Sub(b.last) > remember })
	hold := lock.findOrAdd(by, now)
	hold.refusals++
	hold.last = now
	lock.last = now
	bs.byName[name] = lock
}

// findOrAdd returns the entry of a hold. If there is no room for a new one, it replaces that with the fewest refusals.
func (l *blockedLock) findOrAdd(by pawl.Holder, now time.Time) *blocker {
	if i := slices.IndexFunc(l.holds, func(b blocker) bool { return b.is(by) }); i >= 0 {
		return &l.holds[i]
	}
	if len(l.holds) == maxBlockers {
		i := slices.Index(l.holds, slices.MinFunc(l.holds, compareRefusals))
		l.holds = slices.Delete(l.holds, i, i+1)
	}
	l.holds = append(l.holds, blocker{id: by.ID, token: by.Token, first: now})
	return &l.holds[len(l.holds)-1]
}

func (l blockedLock) mostRefusals() int { return slices.MaxFunc(l.holds, compareRefusals).refusals }

func compareRefusals(a, b blocker) int { return cmp.Compare(a.refusals, b.refusals) }

// makeRoomLocked makes room for one more name. Of a random sample it evicts the name with the fewest refusals, so that
// many names that are each refused once do not hide a blocked one.
func (bs *blockers) makeRoomLocked() {
	if bs.byName == nil {
		bs.byName = map[string]blockedLock{}
	}
	if len(bs.byName) < maxBlockedNames {
		return
	}
	evicted, sampled := "", 0
	for name, lock := range bs.byName {
		if sampled == 0 || lock.mostRefusals() < bs.byName[evicted].mostRefusals() {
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
	for name, lock := range bs.byName {
		if time.Since(lock.last) > maxRefusalGap {
			delete(bs.byName, name)
			continue
		}
		for _, b := range lock.holds {
			if b.refusals >= minRefusals && lock.last.Sub(b.last) <= replaceAfter {
				d = max(d, b.last.Sub(b.first))
			}
		}
	}
	return d.Truncate(time.Second)
}
