package redlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// renewal is one hold of a Renew.
type renewal struct {
	c    *claim // nil: got elsewhere
	h    driver.Hold
	err  *error // what Renew returns for it
	said *QuorumError
	done chan struct{} // closed when Renew has its answer
}

// Renew extends holds at all members and returns as soon as each of them is confirmed or refused by enough members.
// Members that lost or never got a hold that a majority confirms are filled again in the background.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	fail := d.life.Ready(ctx)
	limit := d.nodeLimit(0)
	var rs []*renewal
	for i, h := range hs {
		c := d.find(h.ID)
		switch {
		case fail != nil:
			errs[i] = fail
		case h.TTL > d.opts.MaxTTL:
			errs[i] = invalid("a TTL of %v is longer than Options.MaxTTL, %v", h.TTL, d.opts.MaxTTL)
		case c != nil && !c.is(h):
			errs[i] = driver.ErrNotHeld
		case c != nil && c.left() <= 0: // members may keep a hold a moment longer than we trust it
			c.finish(ctx, driver.End{Last: c.end})
			errs[i] = driver.ErrNotHeld
		default:
			limit = min(limit, d.nodeLimit(h.TTL))
			need := d.votes(h.Kind, 0)
			if c != nil {
				need = c.need
			}
			rs = append(rs, &renewal{c: c, h: h, err: &errs[i], said: d.poll("renew", need), done: make(chan struct{})})
		}
	}
	if len(rs) == 0 {
		return errs
	}
	sent := driver.Now()
	answers := ask(d, limit, func(ctx context.Context, m *member) []error { return m.renew(ctx, rs, limit) })
	why := gather(ctx, d, answers, false, func(m *member, answers []error) bool {
		all := true
		for n, r := range rs {
			all = r.said.note(m, answers[n]) && all
		}
		return all
	})
	for _, r := range rs {
		*r.err = r.said.result(why)
		if r.c != nil {
			r.c.renewed(sent.Add(r.h.TTL), *r.err)
		}
		close(r.done)
	}
	return errs
}

// is reports whether h is the claim and may be renewed.
func (c *claim) is(h driver.Hold) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.over && c.r.Name == h.Name && (h.Token == 0 || h.Token == c.grant.Token)
}

// left returns how long the claim is trusted. It does not live again after that.
func (c *claim) left() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.until.Until()
}

// renewed notes what became of a renewal.
func (c *claim) renewed(until driver.Instant, err error) {
	switch {
	case err == nil:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.until = max(c.until, until)
	case errors.Is(err, driver.ErrNotHeld):
		c.release(driver.End{Last: c.end})
	}
}

// renew renews at one member.
func (m *member) renew(ctx context.Context, rs []*renewal, limit time.Duration) []error {
	hs := make([]driver.Hold, len(rs))
	for n, r := range rs {
		hs[n] = r.h
		hs[n].Token = 0
		if r.c != nil {
			hs[n].Token = r.c.at(m).Token
		}
		hs[n].TTL += drift(r.h.TTL) // so that it surely lasts for the TTL by our clock
	}
	errs := m.d.Renew(ctx, hs)
	for n, r := range rs {
		if r.c != nil {
			errs[n] = r.heard(ctx, m, errs[n])
		}
	}
	m.heard(ctx, errs[len(errs)-1], limit)
	return errs
}

// heard notes what a member said of the claim. A member that has it but was never told the interval's end is told now,
// or does not count: each majority that confirms the hold knows its last token. A member that does not have it is
// filled again if a majority does.
func (r *renewal) heard(ctx context.Context, m *member, err error) error {
	c := r.c
	c.mu.Lock()
	s := &c.seats[m.no]
	raise := err == nil && !s.raised
	switch {
	case err == nil:
		s.place, s.held = nil, true
	case errors.Is(err, driver.ErrNotHeld):
		s.held, s.raised = false, false
		c.run(func() {
			<-r.done
			if r.said.OK >= c.d.majority {
				c.refill(m)
			}
		})
	}
	c.mu.Unlock()
	if raise {
		if err := c.raise(ctx, m); err != nil {
			return fmt.Errorf("its token was not raised: %w", err)
		}
		c.change(m, func(s *seat) { s.raised = s.held })
	}
	return err
}

// raise tells a member that has the claim the end of the interval.
func (c *claim) raise(ctx context.Context, m *member) error {
	if c.end == 0 {
		return nil
	}
	return m.raiser.Raise(ctx, c.at(m), c.end)
}

// refill gives the claim to a member that does not have it. That is right only while a majority still has it, so that
// nobody else can have got it in between, and where no undo may still arrive. An answer that comes later is undone.
func (c *claim) refill(m *member) {
	s := &c.seats[m.no]
	select {
	case s.busy <- struct{}{}:
	default:
		return // somebody is at it
	}
	defer s.give()
	missing := false
	if !c.change(m, func(s *seat) { missing = !s.held && !s.spent }) || !missing {
		return
	}
	limit := min(c.d.nodeLimit(c.r.TTL), max(c.left(), time.Millisecond))
	ctx, stop := context.WithTimeout(c.d.base, limit)
	defer stop()
	p, _, err := c.bid(ctx, m, limit)
	if p != nil && !c.change(m, func(s *seat) { s.place = p }) {
		c.undo(m, p)
	}
	if err != nil {
		return
	}
	err = c.raise(ctx, m)
	if !errors.Is(err, driver.ErrNotHeld) && !c.change(m, func(s *seat) { s.held, s.raised = true, err == nil }) {
		c.undo(m, nil)
	}
}
