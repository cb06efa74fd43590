package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// leaseTrace emits the events of one Lock and of its lease. It exists only if there are hooks.
type leaseTrace struct {
	t   *target
	ctx context.Context // what Options.Trace returned
}

// emit calls the hooks, so the caller must not hold core.mu.
func (tr *leaseTrace) emit(e Event) {
	o := &tr.t.c.opts
	e.Name, e.Kind, e.Group = tr.t.name, tr.t.kind.String(), o.Group
	e.Scheduled = tr.t.c.failures != nil && tr.t.kind != driver.Leader // only Schedule.Run and Election.Run have a log
	if o.OnEvent != nil {
		tr.callOnEvent(e)
	}
	if o.Trace != nil {
		tr.callTrace(e)
	}
}

func (tr *leaseTrace) callOnEvent(e Event) {
	defer tr.t.c.recoverHook("OnEvent")
	tr.t.c.opts.OnEvent(e)
}

func (tr *leaseTrace) callTrace(e Event) {
	defer tr.t.c.recoverHook("Trace")
	// During Waiting and Acquired no other goroutine has tr.
	if ctx := tr.t.c.opts.Trace(tr.ctx, e); ctx != nil && (e.Op == Waiting || e.Op == Acquired) {
		tr.ctx = ctx
	}
}

// withEvents validates t, calls obtain and emits the events around it. An invalid target has no events.
func (t *target) withEvents(ctx context.Context, obtain func(context.Context) (*Lease, error)) (*Lease, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	if t.c.opts.OnEvent == nil && t.c.opts.Trace == nil {
		return obtain(ctx)
	}
	tr := &leaseTrace{t, ctx}
	tr.emit(Event{Op: Waiting})
	begin := driver.Now()
	l, err := obtain(tr.ctx)
	e := Event{Op: Acquired, Took: driver.Now().Sub(begin), Err: err}
	switch {
	case errors.Is(err, driver.ErrDone):
		e.Op, e.Err = Done, nil
	case err != nil:
		e.Op = Failed
	default:
		e.Token = l.token
		if l.parent() != nil {
			e.Op = Reentered
		}
	}
	tr.emitOrAbort(e, l)
	if e.Op == Acquired { // from now on other goroutines may emit events about l
		var after deferred
		t.c.mu.Lock()
		l.trace = tr
		l.queueLostEventLocked(&after)
		t.c.mu.Unlock()
		after.run()
	}
	return l, err
}

// emitOrAbort emits e. If a hook ends the goroutine, as testing.T.Fatal does, it aborts l, which its caller never gets.
// l may be nil.
func (tr *leaseTrace) emitOrAbort(e Event, l *Lease) {
	returned := false
	defer func() {
		if !returned {
			l.abort()
		}
	}()
	tr.emit(e)
	returned = true
}

// claimFinalEventLocked returns the trace of l to the one caller that emits Released or Lost. It returns nil to later
// callers, and if there are no hooks.
func (l *Lease) claimFinalEventLocked() *leaseTrace {
	if l.trace == nil || l.finalEvent {
		return nil
	}
	l.finalEvent = true
	return l.trace
}

// queueLostEventLocked queues the Lost event of l, if it was lost, behind the cancellations in after.
func (l *Lease) queueLostEventLocked(after *deferred) {
	if l.trace != nil && l.h.loss != nil && !l.finalEvent {
		after.add(func() { l.h.client.events.add(l.emitLost) })
	}
}

// emitLost emits the Lost event of l unless that has been done. Unlock calls it too, so that the event does not wait in
// the queue behind those of other leases.
func (l *Lease) emitLost() {
	c := l.h.client.core
	c.mu.Lock()
	tr, loss := l.claimFinalEventLocked(), l.h.loss
	c.mu.Unlock()
	if tr != nil {
		tr.emit(Event{Op: Lost, Token: l.token, Took: max(loss.at.Sub(l.acquired), 0), Err: loss.err})
	}
}

// emitReleased emits the Released event of l. tr may be nil.
func (tr *leaseTrace) emitReleased(l *Lease, heldFor time.Duration, err error) {
	if tr != nil {
		tr.emit(Event{Op: Released, Token: l.token, Took: heldFor, Err: err})
	}
}
