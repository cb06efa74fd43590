package scheduler

import (
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// This file has what a node knows about the entries of its job, and decides what a poll must read again.

// entryCache has the entries of a job as a node has last read or written them. Only its methods change its fields.
type entryCache struct {
	entries     history.Entries
	readAt      time.Time // when the last poll had read them. A retry that is due by a later time must still get a poll
	seenRunning time.Time // see due.Rules.Idle

	isFresh    bool // no tick, operator or check has since given the node a reason to read the history again
	isInformed bool // the node has read the actions since an operator may last have added a request
}

// invalidate makes the next poll read the history.
func (c *entryCache) invalidate() { c.isFresh = false }

// invalidateActions makes the next poll read the actions too, even if the history shows no tick that can be rerun.
func (c *entryCache) invalidateActions() { c.isFresh, c.isInformed = false, false }

// onCheck invalidates what a periodic check reads. It looks for a request that the node was not notified of.
func (c *entryCache) onCheck(isNotified bool) {
	c.invalidate()
	if !isNotified || len(c.entries.Rerunnable(time.Now())) > 0 {
		c.invalidateActions()
	}
}

// onStored takes over a history that the node has just stored. stored is nil if that has failed.
func (c *entryCache) onStored(stored *history.History) {
	c.isFresh = stored != nil
	if stored != nil {
		c.entries.History = *stored
	}
}

// onRead takes over what a poll has read.
func (c *entryCache) onRead(e history.Entries) {
	if run := e.History.Running; run != nil {
		c.seenRunning = run.Tick
	} else if e.Pause.Active && e.History.Last != nil {
		c.seenRunning = e.History.Last.Tick
	}
	c.entries, c.readAt, c.isFresh, c.isInformed = e, time.Now(), true, true
}

// onPausedTick notes a tick that the node has left because of a pause. Its run may have begun.
func (c *entryCache) onPausedTick(tick time.Time) { c.seenRunning = tick }

// needsActions reports whether a poll that has the entries e reads the actions.
func (c *entryCache) needsActions(e *history.Entries, isNotified bool) bool {
	return !c.isInformed || due.ExpectsRequest(time.Now(), e, isNotified)
}

// expectsRequest reports whether the history is fresh, and a poll would read the actions.
func (c *entryCache) expectsRequest(isNotified bool) bool {
	return c.isFresh && c.needsActions(&c.entries, isNotified)
}
