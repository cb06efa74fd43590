package redlock

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// claim is one hold, or the request for one: what each member has of it.
type claim struct {
	d     *Driver
	r     driver.Request
	need  int // members that must have it
	news  task.Notifier
	seats []seat     // by member
	jobs  task.Group // goroutines that talk to a member about it

	mu       sync.Mutex // guards the seats too, but for busy
	won      bool
	over     bool           // lost, left or released: no member is added any more
	released bool           // every member is being told so
	grant    driver.Grant   // as reported; its token is the first of the interval
	end      int64          // the last token, to be known to every member; 0: no tokens
	until    driver.Instant // it is trusted until then: a majority of members has it
}

// seat is what one member has of a claim.
type seat struct {
	busy   chan struct{} // capacity 1: full while somebody talks to the member about the claim. Renewals do not take it
	place  driver.Place  // of a request without an answer: it may have won
	token  int64         // the member's own; 0: not known
	held   bool          // the member confirmed it
	raised bool          // the member knows the interval's end
	spent  bool          // an undo had no answer and may still arrive: never ask there again
}

func newClaim(d *Driver, r driver.Request, need int) *claim {
	r.Value = bytes.Clone(r.Value)
	c := &claim{d: d, r: r, need: need, seats: make([]seat, len(d.members))}
	c.news.Set(r.Notify)
	for i := range c.seats {
		c.seats[i].busy = make(chan struct{}, 1)
	}
	return c
}

// request returns what a member is asked for. It never waits in a member's line: contenders that stand first in
// different members' lines would wait for one another.
func (c *claim) request(m *member) driver.Request {
	r := c.r
	r.Wait = false
	r.Token = 0
	r.Notify = func(s driver.Signal) {
		if s == driver.Lost {
			c.lostAt(m)
		}
	}
	return r
}

// at names the claim to a member. Each has a token of its own for it. Where that is known it is told: what is ended by
// its ID alone may be refused for good, since a request for it may still be under way.
func (c *claim) at(m *member) driver.Hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.r.Hold
	h.Token = c.seats[m.no].token
	return h
}

// change runs f on a member's seat, unless the claim is over or nobody may trust it any more.
func (c *claim) change(m *member, f func(s *seat)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over || driver.Now() >= c.until {
		return false
	}
	f(&c.seats[m.no])
	return true
}

// run starts a goroutine that belongs to the claim and to the driver.
func (c *claim) run(f func()) {
	c.jobs.Add(1)
	c.d.tasks.Go(func() {
		defer c.jobs.Add(-1)
		f()
	})
}

// take waits until nobody else talks to the member about the claim.
func (s *seat) take(ctx context.Context) bool {
	select {
	case s.busy <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *seat) give() { <-s.busy }

// lostAt notes that a member reported the loss of its part, and tells the holder when no majority is left.
func (c *claim) lostAt(m *member) {
	c.mu.Lock()
	s := &c.seats[m.no]
	s.held, s.raised = false, false
	lost := c.won && !c.over && !c.mayLive()
	c.mu.Unlock()
	if lost {
		c.news.Tell(driver.Lost)
		c.d.tasks.Go(func() {
			// Not at once: whoever is ending it at one member after the other must not find it gone at half of them.
			if task.Sleep(c.d.life, c.d.nodeLimit(c.r.TTL)) && !c.isOver() {
				c.release(driver.End{Last: c.end})
			}
		})
	}
}

func (c *claim) isOver() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.over
}

// mayLive reports whether a majority has the claim or may have it. That is enough also for permits, which more members
// had to agree to.
func (c *claim) mayLive() bool {
	n := 0
	for i := range c.seats {
		if s := &c.seats[i]; s.held || s.place != nil {
			n++
		}
	}
	return n >= c.d.majority
}

func (c *claim) ranOut(now driver.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now < c.until.Add(drift(c.r.TTL)) {
		return false
	}
	c.over = true
	return true
}

// undo takes back what a member granted, or may have granted to a request that p made and that had no answer. It goes
// on until the member has answered or nothing can be left. The caller has taken the seat.
func (c *claim) undo(m *member, p driver.Place) {
	c.mu.Lock()
	released := c.released // that sees to every member, one after the other
	c.mu.Unlock()
	if released && p == nil {
		return
	}
	h := c.at(m)
	sure := p == nil && h.Token != 0 // else the request itself may still arrive, or is refused from now on
	c.insist(m, driver.Now().Add(c.r.TTL+drift(c.r.TTL)), func(ctx context.Context) (err error) {
		if p != nil {
			err = p.Leave(ctx)
		} else {
			err = m.d.Release(ctx, h, driver.End{})
		}
		sure = sure && ended(err)
		return err
	})
	if !sure {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.seats[m.no].spent = true
	}
}

// insist repeats a request to a member until it has ended the claim there, or the claim has run out.
func (c *claim) insist(m *member, end driver.Instant, request func(context.Context) error) {
	limit := c.d.nodeLimit(c.r.TTL)
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		ctx, stop := context.WithTimeout(c.d.base, limit)
		err := request(ctx)
		m.heard(ctx, err, limit)
		stop()
		if ended(err) || end.Until() < pause || !task.Sleep(c.d.life, pause) {
			return
		}
	}
}

// ended reports whether the answer to a release says that nothing is left.
func ended(err error) bool { return err == nil || errors.Is(err, driver.ErrNotHeld) }
