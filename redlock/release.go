package redlock

import (
	"context"
	"math"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Release ends a hold at every member. It returns when a majority has answered, and the others too if they are not much
// slower: then the name can be taken. What other members do not answer goes on in the background, until the hold has
// run out there. ErrNotHeld: a majority does not have the hold. Any other error says which members did not answer.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if err := d.life.Ready(ctx); err != nil {
		return err
	}
	c := d.find(h.ID)
	if c == nil { // got by somebody else
		if h.TTL <= 0 {
			h.TTL = d.opts.MaxTTL
		}
		c = newClaim(d, driver.Request{Hold: h}, d.votes(h.Kind, 0))
	} else if c.r.Name != h.Name || h.Token != 0 && h.Token != c.token() {
		return driver.ErrNotHeld
	}
	defer c.news.Stop()
	return c.finish(ctx, end)
}

func (c *claim) token() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.grant.Token
}

// finish releases the claim and waits for the answers.
func (c *claim) finish(ctx context.Context, end driver.End) error {
	d := c.d
	e := d.poll("release", d.majority)
	// When nothing is left anywhere, whoever comes next finds no divided votes. The next permits may need each member.
	why := gather(ctx, d, c.release(end), true, func(m *member, err error) bool {
		return e.note(m, err) && c.r.Kind != driver.Permits
	})
	if e.OK+e.gone < d.majority {
		return e.result(why)
	}
	d.forget(c)
	if e.isGone() {
		return driver.ErrNotHeld
	}
	return nil
}

// release ends the claim at all members, in the background, until each has answered or has forgotten it by itself. It
// returns what they say first.
func (c *claim) release(end driver.End) <-chan answer[error] {
	d := c.d
	answers := make(chan answer[error], len(d.members))
	c.mu.Lock()
	now := driver.Now()
	until := max(c.until, now.Add(c.r.TTL)).Add(drift(c.r.TTL))
	c.released, c.over = true, true
	if end.Last == 0 {
		end.Last = c.grant.Token
	}
	if c.end != 0 {
		end.Last = min(end.Last, c.end)
	}
	if end.Last == 0 { // what was used is not known, and the members' own numbers do not tell
		end.Last = math.MaxInt64
	}
	c.mu.Unlock()
	for _, m := range d.members {
		c.run(func() {
			said := m.silent() // who did not answer lately is not waited for
			if said {
				answers <- answer[error]{m, errResting}
			}
			c.insist(m, until, func(ctx context.Context) error {
				e := end
				if end.Keep > 0 { // it counts from the first request
					e.Keep = max(end.Keep-driver.Now().Sub(now), time.Millisecond).Round(time.Millisecond)
				}
				err := c.leave(ctx, m, e)
				if !said {
					said = true
					answers <- answer[error]{m, err}
				}
				return err
			})
		})
	}
	return answers
}

// leave ends the claim at one member.
func (c *claim) leave(ctx context.Context, m *member, end driver.End) error {
	s := &c.seats[m.no]
	if !s.take(ctx) { // whoever has it may be placing the claim there just now: a refill, a late vote
		return errBusy
	}
	defer s.give()
	c.mu.Lock()
	p := s.place
	if s.raised && c.end != 0 { // it knows the end of the interval, and goes by that
		end.Last = 0
	}
	c.mu.Unlock()
	err := m.d.Release(ctx, c.at(m), end)
	if p != nil && ended(err) {
		if e := p.Leave(ctx); e != nil { // so that a request that was never answered does not come later
			err = e
		}
	}
	return err
}
