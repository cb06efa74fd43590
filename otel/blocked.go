package pawlotel

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

const (
	minRefusals   = 3               // by one hold, before it counts
	maxRefusalGap = 5 * time.Minute // a lock is forgotten this long after its last refusal
	// Once refusals have named only other holds for this long, a hold is left out until one names it again.
	currentFor      = 30 * time.Second
	maxBlockedNames = 1000 // per group
	maxSharedHolds  = 32   // per name
	evictionSample  = 8
)

// blockers measures for how long one hold has been turning away the callers of a group. No single wait shows that if
// callers only try, or wait briefly.
type blockers struct {
	mu     sync.Mutex
	byName map[string]blockedLock
}

// blockedLock is a lock that has refused callers since this client last acquired it.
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
		bs.addRefusal(e.Name, held.Holder, holdsToFollow(e.Kind, held.Holder))
	}
}

// holdsToFollow returns how many holds of a lock are followed at once.
//
// A refusal names only one hold of a semaphore or of several readers, and which one changes as they are renewed. The
// IDs of permits are unique. Readers also need a token, because Redisson gives all read holds of a thread the same ID.
func holdsToFollow(kind string, by pawl.Holder) int {
	mayBeReaders := kind == "write" && by.Token != 0
	if kind == "permits" || mayBeReaders {
		return maxSharedHolds
	}
	return 1
}

func (bs *blockers) forget(name string) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	delete(bs.byName, name)
}

func (bs *blockers) addRefusal(name string, by pawl.Holder, maxHolds int) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	lock, known := bs.byName[name]
	if !known {
		bs.makeRoomLocked()
	}
	lock.last = time.Now()
	lock.count(by, maxHolds)
	bs.byName[name] = lock
}

// count counts the refusal at l.last for its hold. If at least maxHolds others are being followed, the hold can only
// replace one that is not current.
func (l *blockedLock) count(by pawl.Holder, maxHolds int) {
	if i := slices.IndexFunc(l.holds, func(b blocker) bool { return b.is(by) }); i >= 0 {
		l.holds[i].last = l.last
		l.holds[i].refusals++
		return
	}
	hold := blocker{id: by.ID, token: by.Token, first: l.last, last: l.last, refusals: 1}
	if len(l.holds) < maxHolds {
		l.holds = append(l.holds, hold)
		return
	}
	leastRecent := slices.MinFunc(l.holds, func(a, b blocker) int { return a.last.Compare(b.last) })
	if !l.isCurrent(leastRecent) {
		l.holds[slices.Index(l.holds, leastRecent)] = hold
	}
}

// isCurrent reports whether a hold is among those that the latest refusals have named.
func (l blockedLock) isCurrent(b blocker) bool { return l.last.Sub(b.last) <= currentFor }

func (l blockedLock) mostRefusals() (n int) {
	for _, b := range l.holds {
		n = max(n, b.refusals)
	}
	return n
}

// makeRoomLocked makes room for one more name. Of a random sample it evicts the name whose holds have refused
// least often, so that many names that are each refused once do not hide a blocked one.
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
			if b.refusals >= minRefusals && lock.isCurrent(b) {
				d = max(d, b.last.Sub(b.first))
			}
		}
	}
	return d.Truncate(time.Second)
}
