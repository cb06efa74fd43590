package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// ballot is one attempt to get a claim. Every member that is asked has a goroutine of its own, which does all that is
// to be done there, also after the attempt has ended: it writes the token back, lets a late vote count, or undoes it.
//
// A member's vote is unasked, open, cast (it granted), then counted (it knows the interval's end, still has the hold,
// and is in the life in which it granted), or it failed. With enough votes cast the token is fixed; with enough counted
// the ballot is won; when that has become impossible it is lost.
type ballot struct {
	c     *claim
	sent  driver.Instant
	span  int
	fixed chan struct{} // closed when the token is fixed
	done  chan struct{} // closed when won or lost

	mu     sync.Mutex
	votes  []vote
	rested []*member // left in peace so far
	ready  bool      // the token is fixed
	token  int64
	end    int64
	over   bool
	won    bool
}

type vote struct {
	state voteState
	grant driver.Grant
	until driver.Instant // the member keeps the hold until then
	err   error          // why it failed
}

type voteState uint8

const (
	unasked voteState = iota
	open
	cast
	counted
	failed
)

// start asks the members that may vote.
func (c *claim) start(span int) *ballot {
	d := c.d
	b := &ballot{c: c, sent: driver.Now(), span: span, fixed: make(chan struct{}), done: make(chan struct{}),
		votes: make([]vote, len(d.members))}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, m := range d.members {
		if err := m.muted(b.sent); err != nil {
			b.votes[i] = vote{state: failed, err: fmt.Errorf("%w: %w", driver.ErrNotDone, err)}
		} else if m.resting(b.sent, d.nodeLimit(c.r.TTL)) {
			b.votes[i] = vote{state: failed, err: errResting}
			b.rested = append(b.rested, m)
		}
	}
	b.count()
	return b
}

var (
	errUnknown = errors.New("no certain answer") // something of the request may be in the store
	errSpent   = fmt.Errorf("%w to an undo of an earlier request", errUnknown)
	errBusy    = fmt.Errorf("%w to an earlier request", errUnknown)
	errResting = fmt.Errorf("%w: it did not answer just now", driver.ErrNotDone)
	errVoid    = errors.New("its vote was gone before it was counted")
)

// ask gets one member's vote and sees to what becomes of it.
func (b *ballot) ask(m *member) {
	c, limit := b.c, b.c.d.nodeLimit(b.c.r.TTL)
	s := &c.seats[m.no]
	ctx, stop := context.WithTimeout(c.d.base, limit)
	defer stop()
	if !s.take(ctx) {
		b.fail(m, errBusy)
		return
	}
	defer s.give()
	if s.spent {
		b.fail(m, errSpent)
	}
	if s.spent || b.isLost() || c.isOver() {
		return
	}
	p, g, err := c.bid(ctx, m, limit)
	if err != nil {
		b.fail(m, err)
		if p != nil {
			<-b.done
			// If the others suffice, a renewal or the release shows whether this one has it.
			if !b.won || !c.change(m, func(s *seat) { s.place = p }) {
				c.undo(m, p)
			}
		}
		return
	}
	b.set(m, vote{state: cast, grant: g, until: min(g.Sent, driver.Now()).Add(g.TTL)})
	select {
	case <-b.fixed:
	case <-b.done:
	}
	silent := false
	if !b.isLost() {
		ctx, stop := context.WithTimeout(c.d.base, limit)
		defer stop()
		err = b.confirm(ctx, m)
		m.heard(ctx, err, limit)
		silent = err != nil && ctx.Err() != nil
		if err != nil {
			b.fail(m, unanswered(ctx, limit, err))
		} else {
			b.set(m, vote{state: counted})
		}
	}
	<-b.done
	// A member that was silent keeps the hold if the others suffice: renewals raise its token, or find it gone.
	if !b.won || err != nil && !silent || !c.change(m, func(s *seat) { s.held, s.raised = true, err == nil }) {
		c.undo(m, nil)
	}
}

// bid asks a member for the claim. With an error it returns the place of a request of which something may be, or may
// get, into the store. The caller has taken the seat.
func (c *claim) bid(ctx context.Context, m *member, limit time.Duration) (driver.Place, driver.Grant, error) {
	c.setToken(m, 0)
	p, err := m.d.Enter(ctx, c.request(m))
	if err != nil {
		return nil, driver.Grant{}, err
	}
	g, err := p.Try(ctx, 1)
	m.heard(ctx, err, limit)
	switch {
	case err == nil:
		c.setToken(m, g.Token)
		return nil, g, nil
	case driver.Certain(err):
		return nil, g, err
	}
	return p, g, unanswered(ctx, limit, err)
}

func (c *claim) setToken(m *member, token int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seats[m.no].token = token
}

func unanswered(ctx context.Context, limit time.Duration, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w in %v: %w", errUnknown, limit, err)
	}
	return fmt.Errorf("%w: %w", errUnknown, err)
}

// confirm writes the end of the token interval to a member, owner-checked, and makes sure that the member is still in
// the life in which it voted.
func (b *ballot) confirm(ctx context.Context, m *member) error {
	life := make(chan error, 1)
	b.c.run(func() { life <- b.c.d.vouch(ctx, m) })
	var err error
	if b.end != 0 {
		err = m.raiser.Raise(ctx, b.c.at(m), b.end)
	}
	if errors.Is(err, driver.ErrNotHeld) {
		err = errVoid
	}
	return errors.Join(err, <-life)
}

func (b *ballot) fail(m *member, err error) { b.set(m, vote{state: failed, err: err}) }

// set notes a member's vote.
func (b *ballot) set(m *member, v vote) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.over {
		return
	}
	if was := b.votes[m.no]; was.state == cast {
		v.grant, v.until = was.grant, was.until
	}
	b.votes[m.no] = v
	if v.grant.Limit > b.c.r.Limit { // others get in by that one
		b.c.need = max(b.c.need, b.c.d.votes(driver.Permits, v.grant.Limit))
	}
	b.count()
}

// count decides what can be decided, and asks whoever is to be asked.
func (b *ballot) count() {
	var n [5]int
	final, taken := false, false
	for _, v := range b.votes {
		n[v.state]++
		taken = taken || errors.Is(v.err, driver.ErrHeld)
		final = final || task.IsAny(v.err, driver.ErrDone, driver.ErrInvalid, errors.ErrUnsupported)
	}
	need, may := b.c.need, len(b.votes)-n[failed]
	switch {
	case final, may < need && taken:
		b.decide(false)
	case may < need && may+len(b.rested) >= need: // the others do not suffice
		for _, m := range b.rested {
			b.votes[m.no] = vote{}
		}
		b.rested = nil
	case may < need:
		if n[open] == 0 { // else those may make it certain that nothing was done
			b.decide(false)
		}
	case n[counted] >= need:
		b.decide(true)
	case !b.ready && n[cast]+n[counted] >= need:
		b.fix()
	}
	for i, m := range b.c.d.members {
		if !b.over && b.votes[i].state == unasked {
			b.votes[i].state = open
			b.c.run(func() { b.ask(m) })
		}
	}
}

// fix chooses the token: the largest that a member proposed. Any earlier hold had its last one written to a majority,
// and a member of that is among these.
func (b *ballot) fix() {
	b.ready = true
	with := b.c.d.tokens
	for _, v := range b.votes {
		if v.state == cast {
			b.token = max(b.token, v.grant.Token)
			with = with && v.grant.Token > 0
		}
	}
	if with {
		b.end = b.token + int64(b.span) - 1
	} else {
		b.token = 0
	}
	close(b.fixed)
}

func (b *ballot) decide(won bool) {
	b.over, b.won = true, won
	if won {
		b.c.win(b)
	}
	close(b.done)
}

// giveUp loses the ballot unless it is won already, which it returns.
func (b *ballot) giveUp() (won bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.over {
		b.decide(false)
	}
	return b.won
}

func (b *ballot) isLost() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.over && !b.won
}

// win makes the claim a hold.
func (c *claim) win(b *ballot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	until := b.sent.Add(c.r.TTL)
	var limits []int // what members say of a semaphore. One where it was free says what this very request named
	for i, v := range b.votes {
		if v.grant.Limit > 0 {
			limits = append(limits, v.grant.Limit)
		}
		if v.state == counted {
			until = min(until, v.until) // a member may grant less, or count from an earlier instant
			c.seats[i].held, c.seats[i].raised = true, true
		}
	}
	c.won, c.end, c.until = true, b.end, until.Add(-drift(c.r.TTL))
	c.grant = driver.Grant{Sent: b.sent, TTL: c.until.Sub(b.sent).Truncate(time.Millisecond), Token: b.token, Span: 1}
	if b.end != 0 {
		c.grant.Span = b.span
	}
	if slices.Sort(limits); len(limits) > 0 {
		c.grant.Limit = limits[(len(limits)-1)/2] // as most say
	}
}
