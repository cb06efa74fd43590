package zklock

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

const (
	watchDelay     = 50 * time.Millisecond  // the age at which a hold's node is watched; shorter holds save the request
	retryDelay     = 250 * time.Millisecond // between the driver's own retries
	requestTimeout = 5 * time.Second        // of the driver's own requests; Release and Renew get at least this long
)

// hold is a hold and its nodes. The session lives on when nobody renews a hold, so the driver has to expire it.
//
//	live ──Release, Leave, its deadline, or a permit's node is deleted──▶ releasing ──its nodes are gone──▶ dropped
//	  └────────────────── its only node is deleted, or the session expires ─────────────────────────────────▶ dropped
//
// A hold that is releasing still has its deadline. If no Release succeeds by then, expire deletes its nodes.
type hold struct {
	driver.Hold
	driver *Driver
	dir    string
	nodes  []node       // one, or one per permit
	grant  driver.Grant // zero for a minimum hold and for another driver's hold
	notify *driverkit.Notifier

	// Guarded by holdTable.mu.
	deadline     driver.Instant // when it expires unless it is renewed
	expiryTimer  *time.Timer    // runs expire
	watchTimer   *time.Timer    // runs rewatch
	releasing    bool           // its nodes are to be deleted: it cannot be renewed
	reserved     int            // bytes of the budget
	replacements []node         // of a minimum hold whose creation has an unknown outcome
}

func (h *hold) path(n node) string { return h.dir + "/" + n.name }

// holdTable has all holds of a driver, minimum holds included.
type holdTable struct {
	mu         sync.Mutex
	byID       map[string]*hold
	generation int           // counts the sessions that have expired
	closed     bool          // the driver was closed
	drained    chan struct{} // closed when the table is closed and empty
}

func (t *holdTable) currentGeneration() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.generation
}

// add registers a hold whose nodes were requested in the given generation. It returns false if that session has expired
// or is being closed.
func (t *holdTable) add(h *hold, generation int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.generation != generation || (t.closed && len(t.byID) == 0) {
		return false
	}
	t.byID[h.ID] = h
	h.expiryTimer = time.AfterFunc(h.deadline.Until(), h.expire)
	h.watchTimer = time.AfterFunc(watchDelay, func() { h.rewatch(driver.Changed) })
	return true
}

// findLocked returns the hold that h names, or nil.
func (t *holdTable) findLocked(h driver.Hold) *hold {
	x := t.byID[h.ID]
	if x == nil || x.Name != h.Name || x.Kind.Family() != h.Kind.Family() || (h.Token != 0 && h.Token != x.Token) {
		return nil
	}
	return x
}

// grantOf returns the grant of a live hold.
func (t *holdTable) grantOf(h driver.Hold) (driver.Grant, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x := t.findLocked(h); x != nil && !x.releasing {
		return x.grant, true
	}
	return driver.Grant{}, false
}

// dirs returns the directories that are not empty because of a hold.
func (t *holdTable) dirs() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	dirs := make(map[string]bool, len(t.byID))
	for _, h := range t.byID {
		dirs[h.dir] = true
		if h.Kind == driver.Permits { // Its nodes are in a subdirectory of the lock's.
			dirs[path.Dir(h.dir)] = true
		}
	}
	return dirs
}

// isLive reports whether h is registered and not being released.
func (t *holdTable) isLive(h *hold) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[h.ID] == h && !h.releasing
}

// beginRelease keeps a hold from being renewed. It returns nil if there is no such hold.
func (t *holdTable) beginRelease(h driver.Hold) *hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.findLocked(h)
	if x != nil {
		x.releasing = true
	}
	return x
}

// beginExpiry is beginRelease for a hold whose deadline has passed. If it was renewed meanwhile, it sets the timer again.
func (t *holdTable) beginExpiry(h *hold) (overdue time.Duration, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[h.ID] != h {
		return 0, false
	}
	remaining := h.deadline.Until()
	if remaining > 0 {
		h.expiryTimer.Reset(remaining)
		return 0, false
	}
	h.releasing = true
	return -remaining, true
}

// extend gives a hold its TTL from now on, so that it does not expire while the renewal is in flight. It returns nil if
// there is no such hold.
func (t *holdTable) extend(h driver.Hold) *hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := driver.Now()
	x := t.findLocked(h)
	if x == nil || x.releasing || x.deadline <= now {
		return nil
	}
	x.deadline = max(x.deadline, now.Add(h.TTL))
	return x
}

// expireWith makes h expire no earlier than its minimum hold, and delete the nodes of both.
func (t *holdTable) expireWith(h, minHold *hold) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.deadline = max(h.deadline, minHold.deadline)
	h.replacements = minHold.nodes
}

// replacementsOf returns the nodes that an earlier Release of h may have created, or nil. A repeated one must request the
// same, although less of the minimum hold is left.
func (t *holdTable) replacementsOf(h *hold) []node {
	t.mu.Lock()
	defer t.mu.Unlock()
	return h.replacements
}

// drop forgets a hold whose nodes are gone. It returns false if it was not registered.
func (t *holdTable) drop(h *hold) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[h.ID] != h {
		return false
	}
	h.expiryTimer.Stop()
	h.watchTimer.Stop()
	delete(t.byID, h.ID)
	h.driver.budget.free(h.reserved)
	if t.closed && len(t.byID) == 0 {
		close(t.drained)
	}
	return true
}

func (t *holdTable) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	if len(t.byID) == 0 {
		close(t.drained)
	}
}

// closedAndOverdue reports whether the driver is closed and all its holds expired more than d ago.
func (t *holdTable) closedAndOverdue(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		return false
	}
	for _, h := range t.byID {
		if h.deadline.Add(d).Until() > 0 {
			return false
		}
	}
	return true
}

// sessionExpired returns the holds that ended with the session.
func (t *holdTable) sessionExpired() []*hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.generation++
	return slices.Collect(maps.Values(t.byID))
}

// lost forgets a hold whose nodes are gone without a release, and notifies the client.
func (h *hold) lost() {
	if h.driver.holds.drop(h) {
		h.notify.Send(driver.Lost)
	}
}

// nodeDeleted handles a hold of which somebody else has deleted a node. Its other nodes must not stay.
func (h *hold) nodeDeleted() {
	if len(h.nodes) == 1 {
		h.lost()
		return
	}
	t := &h.driver.holds
	t.mu.Lock()
	live := t.byID[h.ID] == h && !h.releasing
	if live {
		h.releasing = true
		h.deadline = driver.Now()
	}
	t.mu.Unlock()
	if live {
		h.notify.Send(driver.Lost)
		h.notify.Stop()
		h.expiryTimer.Reset(0)
	}
}

// removeNodes deletes the hold's nodes and those that may have replaced them. It returns false if there were none.
func (h *hold) removeNodes(ctx context.Context) (existed bool, err error) {
	replacements := h.driver.holds.replacementsOf(h)
	existed, err = h.driver.removeAll(ctx, h.dir, h.nodes)
	if err != nil {
		return false, err
	}
	replaced, err := h.driver.removeAll(ctx, h.dir, replacements)
	return existed || replaced, err
}

// expire deletes the nodes of a hold whose deadline has passed. It retries until they or the session are gone, because
// a session survives an outage of any length. Only a closed driver gives up, which ends its session.
func (h *hold) expire() {
	d := h.driver
	overdue, due := d.holds.beginExpiry(h)
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(d.tasks, requestTimeout)
	defer cancel()
	_, err := h.removeNodes(ctx)
	if err != nil && !d.holds.closedAndOverdue(d.session.Timeout()) {
		h.expiryTimer.Reset(min(retryDelay+overdue/16, requestTimeout)) // The delay grows with the outage.
		return
	}
	h.lost()
}

// rewatch sets the watch that reports the deletion of the hold's node. It does not block.
func (h *hold) rewatch(driver.Signal) {
	d := h.driver
	if !d.holds.isLive(h) {
		return
	}
	d.tasks.Go(func() {
		ctx, cancel := d.life.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		c, err := d.session.Subscribe(ctx, session.DataOf(h.path(h.nodes[0])), &driverkit.Notifier{Notify: h.rewatch})
		switch {
		case !d.holds.isLive(h):
		case err == nil && !c.Exists():
			h.nodeDeleted()
		case err != nil && d.life.Err() == nil:
			h.watchTimer.Reset(retryDelay)
		}
	})
}
