package clienttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

var lossCases = []Case{
	{
		Name: "in time",
		Sentence: "A disconnected client reports the loss of its leases before another can acquire. The other " +
			"acquires after the TTL, with a larger token.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx := l.Context(c.ctx)
			a.crash()
			next := c.acquire(c.lock(b, c.name), 2*c.shortTTL())
			c.mustBe("a lease when another holds the name", l.Err(), pawl.ErrLost)
			c.mustEnd("VIOLATION: the context of a lease whose lock has another holder", ctx.Done(), 0)
			c.mustBe("its cause", context.Cause(ctx), pawl.ErrLost)
			if t := c.ordered(next.Token()); t <= l.Token() && t != 0 {
				c.failf("VIOLATION: the token %d is followed by %d", l.Token(), t)
			}
			c.mustBe("Unlock of a lost lease", l.Unlock(), pawl.ErrLost)
			c.release(next)
		},
	},
	{
		Name:     "with blocked callbacks",
		Sentence: "A logger and an OnEvent that block do not keep the contexts of lost leases from being cancelled.",
		with:     []driver.Kind{driver.Exclusive},
		check: func(c *run) {
			a := c.node(pawl.Options{TTL: c.shortTTL(), Logger: slog.New(slog.NewTextHandler(blockedWriter{c.ctx}, nil)),
				OnEvent: func(e pawl.Event) {
					if e.Op == pawl.Renewed || e.Op == pawl.Lost {
						<-c.ctx.Done()
					}
				}})
			var contexts []context.Context
			for k := range 5 {
				contexts = append(contexts, c.acquire(a.Mutex(fmt.Sprint(c.name, k)), 0).Context(c.ctx))
			}
			a.crash()
			b := c.node(pawl.Options{})
			for k, ctx := range contexts {
				next := c.acquire(b.Mutex(fmt.Sprint(c.name, k)), 2*c.shortTTL())
				c.mustEnd("VIOLATION: the context of a lease whose lock has another holder", ctx.Done(), 0)
				c.release(next)
			}
		},
	},
	{
		Name:     "of a reader",
		Sentence: "A disconnected reader loses its lease before a writer can acquire.",
		with:     []driver.Kind{driver.Read, driver.Write},
		check: func(c *run) {
			a, b := c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})
			l := c.acquire(a.RWMutex(c.name).RLocker(), 0)
			a.crash()
			next := c.acquire(b.RWMutex(c.name), 2*c.shortTTL())
			c.mustBe("a read lease when another writes", l.Err(), pawl.ErrLost)
			c.mustBe("Unlock of it", l.Unlock(), pawl.ErrLost)
			c.release(next)
		},
	},
	{
		Name:     "not by a short cut",
		Sentence: "A lease survives renewals that fail for less than the TTL.",
		variants: exclusive,
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a, b := c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})
				l := c.acquire(c.lock(a, c.name), 0)
				defer l.Unlock()
				a.cut()
				c.within(c.shortTTL(), "a renewal does not pass", func() bool {
					_, missed := a.renewals()
					return missed > 0
				})
				a.heal()
				before, _ := a.renewals()
				c.within(c.shortTTL(), "two renewals pass, or the lease is lost", func() bool {
					n, _ := a.renewals()
					return n >= before+2 || l.Err() != nil
				})
				if l.Err() != nil {
					return false
				}
				if lease, err := c.lock(b, c.name).TryLock(c.ctx); err == nil {
					if l.Err() == nil {
						c.failf("VIOLATION: another got in beside a lease that is held")
					}
					lease.Unlock()
					return false
				}
				return true
			})
		},
	},
	{
		Name:     "told by Do",
		Sentence: "Do returns ErrLost when the lease was lost before fn returned, even if fn returned nil.",
		variants: exclusive,
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a := c.node(pawl.Options{TTL: c.shortTTL(), NoKeepalive: true})
				ran := false
				err := c.lock(a, c.name).Do(c.ctx, func(ctx context.Context) error {
					ran = true
					c.mustExpire("the context of a lease that nobody renews", pawl.FromContext(ctx, c.name), ctx.Done())
					return nil
				})
				if !ran && slow(err) {
					return false
				}
				c.mustBe("Do", err, pawl.ErrLost)
				return true
			})
		},
	},
	{
		Name:     "never while renewed",
		Sentence: "Leases outlive their TTL while their client lives, however many there are.",
		variants: []variant{mutex},
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a, b := c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})
				var ls []*pawl.Lease
				defer func() {
					for _, l := range ls {
						l.Unlock()
					}
				}()
				for k := range 40 {
					l, err := c.lock(a, fmt.Sprint(c.name, k)).Lock(c.ctx)
					if slow(err) {
						return false
					}
					if err != nil {
						c.failf("Lock: %v", err)
					}
					ls = append(ls, l)
				}
				time.Sleep(3 * c.shortTTL() / 2)
				for k, l := range ls {
					stolen, err := c.lock(b, fmt.Sprint(c.name, k)).TryLock(c.ctx)
					if err == nil {
						stolen.Unlock()
					}
					if l.Err() != nil {
						return false
					}
					if err == nil {
						c.failf("VIOLATION: another got in beside a lease that is held")
					}
				}
				return true
			})
		},
	},
}

// blockedWriter blocks until its context ends.
type blockedWriter struct{ ctx context.Context }

func (w blockedWriter) Write([]byte) (int, error) {
	<-w.ctx.Done()
	return 0, w.ctx.Err()
}

var closeCases = []Case{
	{
		Name:     "waits for Unlock",
		Sentence: "Close ends waits and the contexts of leases, and frees no lock before its holder has unlocked it.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			other := c.name + "-other"
			l := c.acquire(c.lock(a, c.name), 0)
			ctx := l.Context(c.ctx)
			blocker := c.acquire(c.lock(b, other), 0)
			waited := make(chan error, 1)
			c.enqueue(a, func() {
				_, err := c.lock(a, other).Lock(c.ctx)
				waited <- err
			})
			closed := make(chan error, 1)
			go func() { closed <- a.Close() }()
			c.mustEnd("the context of a lease of a closed client", ctx.Done(), 0)
			c.mustBe("its cause", context.Cause(ctx), pawl.ErrLost, pawl.ErrClosed)
			c.within(0, "the wait ends", func() bool { return len(waited) > 0 })
			c.mustNotAcquire("a wait of a closed client", <-waited, pawl.ErrClosed)
			c.pause()
			if len(closed) > 0 {
				c.failf("Close did not wait for the Unlock: %v", <-closed)
			}
			c.mustBeHeld(c.lock(b, c.name))
			c.mustBe("Unlock", l.Unlock(), pawl.ErrLost)
			c.within(0, "Close returns", func() bool { return len(closed) > 0 })
			if err := <-closed; err != nil {
				c.failf("Close: %v", err)
			}
			c.release(c.acquire(c.lock(b, c.name), 0))
			c.release(blocker)
			_, err := c.lock(a, c.name).Lock(c.ctx)
			c.mustBe("Lock of a closed client", err, pawl.ErrClosed)
		},
	},
	{
		Name:     "waits after MaxHold",
		Sentence: "Close also waits for the Unlock of a lease that MaxHold has ended, which then frees the lock.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{MaxHold: time.Millisecond}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			c.mustEnd("a lease with MaxHold", l.Done(), 0)
			closed := make(chan error, 1)
			go func() { closed <- a.Close() }()
			c.pause()
			if len(closed) > 0 {
				c.failf("Close did not wait for the Unlock: %v", <-closed)
			}
			c.mustBeHeld(c.lock(b, c.name))
			c.mustBe("Unlock", l.Unlock(), pawl.ErrLost)
			c.within(0, "Close returns", func() bool { return len(closed) > 0 })
			if err := <-closed; err != nil {
				c.failf("Close: %v", err)
			}
			c.release(c.acquire(c.lock(b, c.name), 0))
		},
	},
	{
		Name:     "names what is left",
		Sentence: "Close reports the leases that were not unlocked, and they expire.",
		variants: exclusive,
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a, b := c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})
				l := c.acquire(c.lock(a, c.name), 0)
				err := a.Close()
				c.mustBe("the lease", l.Err(), pawl.ErrLost)
				if why, ok := errors.AsType[*pawl.LostError](l.Err()); !ok || why.Reason != pawl.Closing {
					return false // lost before
				}
				if err == nil || !strings.Contains(err.Error(), c.name) {
					c.failf("Close with a lease that was not unlocked: got %v, want its name", err)
				}
				c.release(c.acquire(c.lock(b, c.name), 2*c.shortTTL()))
				c.mustBe("a late Unlock", l.Unlock(), pawl.ErrLost)
				return true
			})
		},
	},
}
