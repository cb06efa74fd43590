package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// place is one contender. It stands in no line: it asks, and if it waits, it listens.
type place struct {
	d        *Driver
	c        *claim
	listener *listener // while it waits and was refused
	splits   int       // refusals in a row by divided votes
	left     bool
}

// Enter makes a place without any I/O. Fair and Leader, which need one line across all members, are
// errors.ErrUnsupported, and so is, at the first Try, a kind that a member does not carry.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := d.check(ctx, r); err != nil {
		return nil, err
	}
	return &place{d: d, c: newClaim(d, r, d.votes(r.Kind, r.Limit))}, nil
}

// check refuses what a quorum cannot do.
func (d *Driver) check(ctx context.Context, r driver.Request) error {
	switch err := cmp.Or(d.life.Ready(ctx), d.Check(), r.Check()); {
	case err != nil:
		return err
	case r.Kind == driver.Fair, r.Kind == driver.Leader:
		return fmt.Errorf("redlock: kind %s needs one line across all members, and there is none: %w", r.Kind,
			errors.ErrUnsupported)
	case r.TTL < minTTL:
		return invalid("a TTL of %v is shorter than %v, in which a quorum cannot be asked", r.TTL, minTTL)
	case r.TTL > d.opts.MaxTTL:
		return invalid("a TTL of %v is longer than Options.MaxTTL, %v: raise that for all users of the quorum", r.TTL,
			d.opts.MaxTTL)
	}
	return nil
}

// Try asks all members at once and returns when enough of them granted and know the token, or when that has become
// impossible. What comes later is seen to in the background.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	switch err := p.d.life.Ready(ctx); {
	case err != nil:
		return driver.Grant{}, err
	case p.left:
		return driver.Grant{}, task.ErrLeft
	case span < 1:
		return driver.Grant{}, invalid("a grant has at least one token, not %d", span)
	}
	if c := p.d.find(p.c.r.ID); c != nil && c.is(p.c.r.Hold) && c.left() > 0 { // this very request came twice
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.grant, nil
	}
	g, err := p.attempt(ctx, min(span, maxSpan))
	if p.c.r.Wait && errors.Is(err, driver.ErrHeld) && p.listener == nil {
		// Listen first, then look again: no release falls between.
		p.listener = p.d.listen(ctx, p.c.r.Name, func() { p.c.news.Tell(driver.Changed) }, p.d.nodeLimit(p.c.r.TTL))
		if ctx.Err() == nil {
			g, err = p.attempt(ctx, min(span, maxSpan))
		}
	}
	if !errors.Is(err, driver.ErrHeld) {
		p.quiet()
	}
	return g, err
}

// quiet ends the listening.
func (p *place) quiet() {
	if p.listener != nil {
		p.listener.stop()
		p.listener = nil
	}
}

func (p *place) attempt(ctx context.Context, span int) (driver.Grant, error) {
	c := p.c
	c.mu.Lock()
	over := c.over || c.won
	c.mu.Unlock()
	if over {
		return driver.Grant{}, fmt.Errorf("redlock: the hold of this request is over: %w", driver.ErrNotDone)
	}
	b := c.start(span)
	var why error
	select {
	case <-b.done:
	case <-ctx.Done():
		why = context.Cause(ctx)
	case <-time.After(c.r.TTL - drift(c.r.TTL)):
		why = fmt.Errorf("nothing is left of the TTL of %v", c.r.TTL)
	case <-p.d.life.Done():
		why = driver.ErrClosed
	}
	if !b.giveUp() {
		err := b.verdict(why)
		if held, ok := errors.AsType[*driver.HeldError](err); ok && c.r.Wait {
			held.Again = p.again(b, held)
		}
		return driver.Grant{}, err
	}
	if c.left() <= 0 {
		c.release(driver.End{Last: c.end})
		return driver.Grant{}, errors.New("redlock: a quorum granted, but the hold was over before that was known")
	}
	p.d.keep(c)
	return c.grant, nil
}

// again says when to look without being told. After divided votes the contenders come back at random instants, more and
// more apart, so that one of them meets nobody.
func (p *place) again(b *ballot, held *driver.HeldError) time.Duration {
	if b.divided(held) {
		most := min(max(splitPause, 2*driver.Now().Sub(b.sent))<<min(p.splits, 10), maxSplitPause)
		p.splits++
		pause := most/2 + rand.N(most/2)
		if p.listener != nil {
			p.listener.lookIn(pause)
		}
		return pause
	}
	p.splits = 0
	if p.listener == nil || p.listener.deaf() {
		return deafPause/2 + rand.N(deafPause/2)
	}
	return 0
}

const (
	splitPause    = 5 * time.Millisecond
	maxSplitPause = 500 * time.Millisecond
	deafPause     = 200 * time.Millisecond // between looks while too few members report changes
)

// Leave undoes whatever the place has or may yet get, at every member. It returns nil when all members have answered,
// or nothing can be left any more.
func (p *place) Leave(ctx context.Context) error {
	p.left = true
	p.quiet()
	if err := p.d.life.Ready(ctx); err != nil {
		return err
	}
	c := p.c
	if o := p.d.find(c.r.ID); o != nil {
		c = o // this very request was sent twice
	}
	c.mu.Lock()
	won := c.won
	c.over = true
	c.mu.Unlock()
	if won {
		c.release(driver.End{})
	}
	for _, x := range []*claim{c, p.c} {
		select {
		case <-x.jobs.Idle():
		case <-ctx.Done():
			return fmt.Errorf("redlock: some members have not answered an undo yet: %w", context.Cause(ctx))
		case <-p.d.life.Done():
			return task.ErrCut
		}
	}
	p.d.forget(c)
	c.news.Stop()
	p.c.news.Stop()
	return nil
}
