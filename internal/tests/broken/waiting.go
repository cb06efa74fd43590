package broken

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// dropsSignal drops a signal.
func dropsSignal(s driver.Signal) func() hooks {
	return func() hooks {
		return hooks{filterSignal: func(p *place, got driver.Signal) bool { return got != s }}
	}
}

// staysQueued makes Leave report success without leaving the queue.
func staysQueued() hooks {
	return hooks{
		leave: func(p *place, ctx context.Context) error {
			if p.granted {
				return p.Place.Leave(ctx)
			}
			return nil
		},
		filterSignal: func(p *place, s driver.Signal) bool {
			if p.left && s == driver.Changed {
				go p.Place.Try(context.Background(), 1)
			}
			return !p.left
		},
	}
}

// wakesOne notifies one waiter for each release or leave.
func wakesOne() hooks {
	var woken atomic.Bool
	return hooks{
		release: func(d *proxy, ctx context.Context, h driver.Hold, end driver.End) error {
			woken.Store(false)
			return d.Driver.Release(ctx, h, end)
		},
		leave: func(p *place, ctx context.Context) error {
			woken.Store(false)
			return p.Place.Leave(ctx)
		},
		filterSignal: func(p *place, s driver.Signal) bool { return s != driver.Changed || !woken.Swap(true) },
	}
}

var waitingMutants = []Mutant{
	{Rule: "waiting/a release is told", Fault: "does not subscribe", hooks: dropsSignal(driver.Changed)},
	{
		Rule: "waiting/a poller is told when to look", Fault: "cannot notify, and does not say when to retry either",
		polls: true, hooks: func() hooks {
			return hooks{try: refusals(func(p *place, e *driver.HeldError) { e.Again = 0 })}
		},
	},
	{
		Rule:  "waiting/no change falls between the look and the wait",
		Fault: "subscribes a moment after it was refused", hooks: func() hooks {
			return hooks{filterSignal: func(p *place, s driver.Signal) bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				return s != driver.Changed || !p.refused.IsZero() && time.Since(p.refused) > time.Millisecond
			}}
		},
	},
	{
		Rule: "waiting/every change is told", Fault: "notifies a waiter once only",
		hooks: func() hooks { return noQueue(1) },
	},
	{Rule: "waiting/a dead holder's name is taken", Fault: "keeps holds for much longer than it says", hooks: longTTL},
	{
		Rule: "waiting/one try gets a long-dead holder's name", Fault: "only lets a waiter find that a hold has expired",
		hooks: func() hooks {
			var used atomic.Bool
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				if used.Swap(true) && !p.r.Wait {
					return driver.Grant{}, &driver.HeldError{}
				}
				return p.Place.Try(ctx, span)
			}}
		},
	},
	{
		Rule: "waiting/a long wait does not wear out", Fault: "drops a waiter that has waited for its TTL",
		hooks: func() hooks {
			return hooks{filterSignal: func(p *place, s driver.Signal) bool {
				return s != driver.Changed || time.Since(p.first) < p.r.TTL
			}}
		},
	},
	{
		Rule: "waiting/a long wait does not wear out", Fault: "counts the TTL of a hold from the beginning of its wait",
		hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				waited := time.Since(p.first)
				g, err := p.Place.Try(ctx, span)
				if err == nil && waited > 0 {
					time.AfterFunc(max(p.r.TTL-waited, 0), func() {
						p.d.Driver.Release(context.Background(), p.r.Hold, driver.End{})
					})
					time.Sleep(time.Nanosecond)
				}
				return g, err
			}}
		},
	},
	{
		Rule: "waiting/who does not wait is not in line", Fault: "puts everybody in the queue",
		hooks: func() hooks { return hooks{enter: func(r *driver.Request) { r.Wait = true }} },
	},
	{Rule: "waiting/who left is not in line", Fault: "leaves the waiter queued", hooks: staysQueued},
	{
		Rule: "waiting/who leaves passes the turn on", Fault: "notifies nobody when one that was called leaves",
		hooks: func() hooks {
			var leaving atomic.Bool
			return hooks{
				filterSignal: func(p *place, s driver.Signal) bool { return s != driver.Changed || !leaving.Load() },
				leave: func(p *place, ctx context.Context) error {
					leaving.Store(leaving.Load() || p.times(driver.Changed) > 0)
					return p.Place.Leave(ctx)
				},
			}
		},
	},
	{
		Rule: "waiting/the end of a kept name is told", Fault: "tells only the waiter that is first at the release",
		hooks: func() hooks {
			var first atomic.Pointer[place]
			return hooks{
				try:          refusals(func(p *place, _ *driver.HeldError) { first.CompareAndSwap(nil, p) }),
				filterSignal: func(p *place, s driver.Signal) bool { return s != driver.Changed || p == first.Load() },
			}
		},
	},
	{Rule: "waiting/the end of a kept name is told to all that fit", Fault: "wakes only one waiter", hooks: wakesOne},
	{
		Rule: "waiting/silence after leaving", Fault: "keeps its subscription for a while",
		hooks: func() hooks {
			return hooks{leave: func(p *place, ctx context.Context) error {
				time.AfterFunc(time.Millisecond, func() { p.asked.Notify(driver.Changed) })
				return p.Place.Leave(ctx)
			}}
		},
	},
	{
		Rule: "waiting/how long to the end", Fault: "rounds what is left down",
		hooks: func() hooks {
			return hooks{try: refusals(func(p *place, e *driver.HeldError) {
				e.Remaining = e.Remaining.Truncate(time.Millisecond)
			})}
		},
	},
	{Rule: "waiting/a waiter is Wanted to the holder", Fault: "does not notify holders", hooks: dropsSignal(driver.Wanted)},
	{Rule: "waiting/a stolen hold is Lost", Fault: "does not watch its holds", hooks: dropsSignal(driver.Lost)},
	{Rule: "waiting/an expired hold is Lost", Fault: "does not watch its holds", hooks: dropsSignal(driver.Lost)},
	{
		Rule: "waiting/an expired hold is Lost", Fault: "guesses at half of the TTL",
		hooks: func() hooks {
			return hooks{try: grants(func(p *place, g *driver.Grant) {
				time.AfterFunc(g.TTL/2, func() { p.asked.Notify(driver.Lost) })
			})}
		},
	},
}
