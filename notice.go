package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// notice tells of something that somebody should mend, as an event and in the log. It does not block.
func (t *target) notice(op Op, err error) {
	t.c.events.add(func() { (&story{t, context.Background()}).tell(Event{Op: op, Err: err}) })
	t.c.warn("pawl: "+string(op), "lock", t.name, "err", err)
}

// once is notice for what is told once and not each time that it happens.
func (t *target) once(op Op, err error) {
	if t.c.reported.First(t.name + ": " + err.Error()) {
		t.notice(op, err)
	}
}

// longWait is how long a wait may last before it looks like a deadlock.
const longWait = time.Second

// warnOwn tells once for each name that w has waited since then for what this process itself has, which is for ever if
// the same flow of calls has it. It returns when to look again.
func (c *core) warnOwn(w *waiter, since driver.Instant) time.Duration {
	so := driver.Now().Sub(since)
	switch {
	case w.ln.warned || !reenters(w.t.kind):
		return maxRecheck
	case so < longWait:
		return longWait - so
	}
	w.ln.warned = true
	w.t.once(OwnLease,
		errors.New("a Lock waits for a lease of this very process: if its own caller has it, "+
			"pass on the context of Lease.Context, which re-enters"))
	return maxRecheck
}

// warnInner tells that l was unlocked and that a lease nested in it keeps the name, unless that one ends soon.
func (l *Lease) warnInner() {
	c := l.g.cl.core
	time.AfterFunc(longWait, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for k := l.g.leases; k != nil; k = k.next {
			if k.inside(l) && !c.closed {
				l.g.cl.Mutex(l.g.hold.Name).notice(InnerLease,
					errors.New("a lease was unlocked, but one that re-entered it was not, and keeps the name: "+
						"unlock that one too"))
				return
			}
		}
	})
}
