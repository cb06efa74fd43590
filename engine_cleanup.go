package pawl

import (
	"container/list"
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file removes, in the background, what the client may have left in the backend. Its workers and its backlog are
// bounded, so that an outage cannot exhaust the process. So is the rate of its retries, which would otherwise grow with
// the backlog for as long as the outage lasts.
//
// The bounds have a price. What a dropped cleanup would have removed expires with its TTL or its session. And all overdue
// cleanups share the same few retries until one of them succeeds. So while one shard is down, an outage of more than 2 s
// on another shard can leave names blocked there until their TTL ends. So can a cleanup that times out after that long.

const (
	// maxCleanupWorkers limits concurrent cleanup requests.
	maxCleanupWorkers = 128
	// maxCleanupsInDoubt limits the cleanups that an outage can leave behind. Beyond it the oldest is dropped.
	maxCleanupsInDoubt = 1 << 15

	// A cleanup is overdue if it was older than overdueAfter when its last attempt failed. The backoff after that attempt
	// does not count, since the backend may have recovered meanwhile. The attempts of overdue cleanups need one of a few
	// slots, so that a shard that is down does not delay the cleanups on the others. An attempt that fails keeps its slot
	// for about retry.MaxBackoff. So a backend that fails them all gets at most about 8 a second.
	overdueAfter        = 2 * time.Second
	overdueSlots        = maxCleanupWorkers / 2 // if the last attempt of an overdue cleanup has succeeded
	overdueSlotsFailing = 8                     // otherwise
)

// cleanup removes from the backend something that no caller uses: a request with an unknown outcome, the position of a
// waiter that has left, a hold that lingered, or a hold whose release was not confirmed. It is retried until it
// succeeds, also beyond the TTL: on a backend with sessions the entry would stay for as long as the process lives.
type cleanup struct {
	hold     *hold
	since    driver.Instant
	inDoubt  bool // a request for it has failed, so it counts against maxCleanupsInDoubt
	attempts int
	overdue  bool // see overdueAfter
	started  bool // the workers own it, and no longer a waiter
	done     bool
	finished chan struct{} // closed when it is done; nil unless awaitCleanup has waited for it

	retry, unblock *time.Timer

	// Its elements in the lists of the cleanupQueue.
	byName, byAge, ready *list.Element
}

// cleanupQueue is a client's record of what may be left in the backend. It is guarded by core.mu.
type cleanupQueue struct {
	byID            map[string]*cleanup
	byName          map[string]*list.List // oldest first
	inDoubt         list.List             // started cleanups that are inDoubt, oldest first
	recent, overdue list.List             // cleanups that wait for a worker
	workers         int
	slotsInUse      int  // by attempts of overdue cleanups
	overdueSucceeds bool // the last of those attempts has succeeded
	overflow        retry.LogLimiter
}

func (q *cleanupQueue) init() { q.byID, q.byName = map[string]*cleanup{}, map[string]*list.List{} }

// pendingBefore reports whether name has a cleanup that may have begun before t. Equal instants count: the clock
// may be coarse, or fake.
func (q *cleanupQueue) pendingBefore(name string, t driver.Instant) bool {
	l := q.byName[name]
	return l != nil && l.Front().Value.(*cleanup).since <= t
}

// awaitCleanup waits until the latest cleanup of name is done, for at most timeout and while ctx lasts.
func (c *core) awaitCleanup(ctx context.Context, name string, timeout time.Duration) (done bool) {
	c.mu.Lock()
	l := c.cleanups.byName[name]
	if l == nil {
		c.mu.Unlock()
		return true
	}
	cu := l.Back().Value.(*cleanup)
	if cu.finished == nil {
		cu.finished = make(chan struct{})
	}
	c.mu.Unlock()
	select {
	case <-cu.finished:
		return true
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}

// cleanUpLocked removes h from the backend in the background.
func (c *core) cleanUpLocked(h *hold) { c.startCleanupLocked(c.trackCleanupLocked(h)) }

// trackCleanupLocked records that h needs a cleanup. The caller must start it or finish it.
func (c *core) trackCleanupLocked(h *hold) *cleanup {
	q, cu := &c.cleanups, &cleanup{hold: h, since: driver.Now()}
	if q.byName[h.Name] == nil {
		q.byName[h.Name] = list.New()
	}
	q.byID[h.ID] = cu
	cu.byName = q.byName[h.Name].PushBack(cu)
	return cu
}

// startCleanupLocked passes cu to the workers. A hold that is still in its local queue blocks the waiters there until
// the cleanup is done, at most for one TTL.
func (c *core) startCleanupLocked(cu *cleanup) {
	cu.started = true
	c.tasks.Add(1) // Close waits for it
	if cu.hold.queue != nil {
		cu.unblock = time.AfterFunc(cu.hold.TTL, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.unblockQueueLocked(cu.hold)
		})
	}
	c.boundCleanupsLocked(cu)
	c.readyCleanupLocked(cu)
}

// boundCleanupsLocked counts cu against maxCleanupsInDoubt, if it is in doubt.
func (c *core) boundCleanupsLocked(cu *cleanup) {
	q := &c.cleanups
	if !cu.inDoubt || cu.byAge != nil {
		return
	}
	cu.byAge = q.inDoubt.PushBack(cu)
	if q.inDoubt.Len() > maxCleanupsInDoubt {
		oldest := q.inDoubt.Front().Value.(*cleanup)
		if q.overflow.Allow() {
			oldest.hold.client.warn("pawl: too many requests await cleanup; the oldest are left to expire with their "+
				"TTL or session", "lock", oldest.hold.Name)
		}
		c.finishCleanupLocked(oldest)
	}
}

// readyCleanupLocked queues cu for a worker.
func (c *core) readyCleanupLocked(cu *cleanup) {
	q := &c.cleanups
	if cu.overdue {
		cu.ready = q.overdue.PushBack(cu)
	} else {
		cu.ready = q.recent.PushBack(cu)
	}
	c.startCleanupWorkerLocked()
}

// startCleanupWorkerLocked starts a worker if there is a cleanup for it, and the limit allows.
func (c *core) startCleanupWorkerLocked() {
	q := &c.cleanups
	if q.workers < maxCleanupWorkers && q.nextList() != nil {
		q.workers++
		c.tasks.Go(c.runCleanups)
	}
}

// nextList returns the list whose first cleanup a worker should attempt, or nil.
func (q *cleanupQueue) nextList() *list.List {
	slots := overdueSlotsFailing
	if q.overdueSucceeds {
		slots = overdueSlots
	}
	switch {
	case q.recent.Len() > 0:
		return &q.recent
	case q.overdue.Len() > 0 && q.slotsInUse < slots:
		return &q.overdue
	}
	return nil
}

// runCleanups is a worker. It returns when no cleanup is ready.
func (c *core) runCleanups() {
	q := &c.cleanups
	c.mu.Lock()
	defer c.mu.Unlock()

	for l := q.nextList(); l != nil; l = q.nextList() {
		cu := l.Remove(l.Front()).(*cleanup)
		overdue := l == &q.overdue
		if overdue {
			q.slotsInUse++
		}

		c.mu.Unlock()
		err := cu.send(c.base, cu.hold.client.opts.requestTimeout())
		c.mu.Lock()

		finished := err == nil || driverkit.IsAny(err, ErrNotHeld, ErrClosed) || c.base.Err() != nil
		if finished {
			c.finishCleanupLocked(cu)
		} else if !cu.done {
			c.retryCleanupLocked(cu)
		}
		if overdue {
			q.overdueSucceeds = finished
			c.endOverdueAttemptLocked()
		}
	}

	q.workers--
}

// endOverdueAttemptLocked frees the slot of an attempt: at once if it has succeeded, and otherwise after a pause.
func (c *core) endOverdueAttemptLocked() {
	free := func() {
		c.cleanups.slotsInUse--
		c.startCleanupWorkerLocked()
	}
	if c.cleanups.overdueSucceeds {
		free()
		return
	}
	time.AfterFunc(task.Jitter(retry.MaxBackoff), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		free()
	})
}

// send makes one attempt. Only the owner of cu calls it: a waiter or a worker.
func (cu *cleanup) send(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	cu.attempts++
	err := cu.hold.sendRelease(ctx)
	cu.overdue = err != nil && driver.Now().Sub(cu.since) > overdueAfter
	return err
}

// retryCleanupLocked schedules the next attempt. The backoff grows further once the TTL has passed.
func (c *core) retryCleanupLocked(cu *cleanup) {
	limit := retry.MaxBackoff
	if driver.Now().Sub(cu.since) > cu.hold.TTL {
		limit = maxPoll
	}
	cu.retry = time.AfterFunc(task.Jitter(task.Backoff(retry.MinBackoff, limit, cu.attempts-1)), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !cu.done {
			c.readyCleanupLocked(cu)
		}
	})
	cu.inDoubt = true
	c.boundCleanupsLocked(cu)
}

// finishCleanupLocked forgets cu, whether or not it has succeeded.
func (c *core) finishCleanupLocked(cu *cleanup) {
	if cu.done {
		return
	}
	cu.done = true
	if cu.finished != nil {
		close(cu.finished)
	}

	q, h := &c.cleanups, cu.hold
	delete(q.byID, h.ID)
	l := q.byName[h.Name]
	l.Remove(cu.byName)
	if l.Len() == 0 {
		delete(q.byName, h.Name)
	}
	if cu.byAge != nil {
		q.inDoubt.Remove(cu.byAge)
	}
	if cu.ready != nil { // Remove ignores an element of another list
		q.recent.Remove(cu.ready)
		q.overdue.Remove(cu.ready)
	}

	for _, t := range [...]*time.Timer{cu.retry, cu.unblock} {
		if t != nil {
			t.Stop()
		}
	}

	if cu.started {
		c.tasks.Add(-1)
	}
	c.unblockQueueLocked(h)
}

// dropCleanupsLocked forgets the cleanups that are left when the client closes.
func (c *core) dropCleanupsLocked() {
	for _, cu := range c.cleanups.byID {
		if cu.started {
			c.finishCleanupLocked(cu)
		}
	}
}
