package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Attach takes over a hold that was got elsewhere, when a majority of the members confirms it. Every member must be
// able to, else it is errors.ErrUnsupported.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := d.check(ctx, r); err != nil {
		return driver.Grant{}, err
	}
	for _, m := range d.members {
		if _, ok := m.d.(driver.Attacher); !ok {
			return driver.Grant{}, m.wrap(fmt.Errorf("it cannot attach holds: %w", errors.ErrUnsupported))
		}
	}
	c := d.find(r.ID)
	switch {
	case c == nil:
		c = newClaim(d, r, d.votes(r.Kind, r.Limit))
		if d.tokens && r.Token != 0 {
			c.end = r.Token + maxSpan - 1 // at least: how much of it was reserved is not known here
		}
	case !c.is(r.Hold):
		return driver.Grant{}, driver.ErrNotHeld
	default:
		c.news.Set(r.Notify)
	}

	type attached struct {
		driver.Grant
		at  driver.Instant
		err error
	}
	known := cmp.Or(r.Token, c.token())
	g := driver.Grant{Sent: driver.Now(), Token: known, Span: 1}
	until := g.Sent.Add(r.TTL)
	e := d.poll("attach", d.majority)
	answers := ask(d, d.nodeLimit(r.TTL), func(ctx context.Context, m *member) (a attached) {
		q := c.request(m)
		q.TTL = r.TTL
		a.Grant, a.err = m.d.(driver.Attacher).Attach(ctx, q)
		a.at = driver.Now()
		if a.err == nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.seats[m.no].held, c.seats[m.no].token = true, a.Token
		}
		return a
	})
	why := gather(ctx, d, answers, false, func(m *member, a attached) bool {
		if a.err == nil {
			until = min(until, min(a.Sent, a.at).Add(a.TTL))
			if known == 0 && d.tokens {
				g.Token = max(g.Token, a.Token)
			}
		}
		return e.note(m, a.err)
	})
	if err := e.result(why); err != nil {
		return driver.Grant{}, err
	}
	g.TTL = (until.Sub(g.Sent) - drift(r.TTL)).Truncate(time.Millisecond)
	if until = g.Sent.Add(g.TTL); until.Until() <= 0 {
		return driver.Grant{}, errors.New("redlock: a quorum confirmed the hold, but nothing is left of its TTL")
	}
	c.mu.Lock()
	c.won, c.until, c.grant = true, max(c.until, until), g
	c.mu.Unlock()
	d.keep(c)
	return g, nil
}
