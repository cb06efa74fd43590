package plain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/board"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Enter makes a place. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := cmp.Or(d.s.Life.Ready(ctx), r.Check(), d.check(r.Hold)); err != nil {
		return nil, err
	}
	return &place{d: d, r: r}, nil
}

// place is one contender. Calls on it never overlap.
type place struct {
	d     *Driver
	r     driver.Request
	open  bool // a request may be under way, or have won something
	over  bool
	looks int // that found the name taken

	deafen func() // ends listening to releases; nil: it has not begun
}

const (
	soonest = 10 * time.Millisecond // a waiting place looks after this, and then after ever longer pauses
	latest  = 250 * time.Millisecond
)

// Try makes one attempt. A place that was refused listens before it looks once more, so that no release of pawl's falls
// between.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	switch {
	case p.over:
		return driver.Grant{}, task.ErrLeft
	case span < 1:
		return driver.Grant{}, invalid("a grant has at least one token, not %d", span)
	}
	d := p.d
	d.board.Channel(p.r.ID)
	g, err := p.attempt(ctx, span)
	if p.r.Wait && errors.Is(err, driver.ErrHeld) && p.deafen == nil {
		all := d.channels(d.prefix + p.r.Name)
		channel := all[len(all)-1]
		d.board.Wait(p.r.ID, p.r.Notify)
		p.deafen = d.board.Listen(p.r.ID, false, channel)
		if d.s.Await(ctx, channel) {
			g, err = p.attempt(ctx, span)
		}
	}
	if held, _ := errors.AsType[*driver.HeldError](err); held != nil && p.r.Wait {
		held.Again = min(soonest<<min(p.looks, 5), latest)
		held.Again = held.Again/2 + rand.N(held.Again/2)
		p.looks++
	}
	if err == nil || errors.Is(err, driver.ErrNotDone) {
		p.silence()
	}
	return g, err
}

// silence ends all news for the place.
func (p *place) silence() {
	if p.deafen != nil {
		p.d.board.Leave(p.r.ID)
		p.deafen()
		p.deafen = nil
	}
}

func (p *place) attempt(ctx context.Context, span int) (driver.Grant, error) {
	if !p.d.fenced {
		span = 1
	}
	before := p.open
	p.open = true
	sent := driver.Now()
	keys := p.d.keys(&p.r.Hold)
	msg, err := p.d.s.Do(ctx, server.Request{Limit: p.r.TTL, Script: take, Keys: keys,
		Args: []string{value(p.r.ID), millis(p.r.TTL), strconv.Itoa(span)}})
	if err != nil {
		if errors.Is(err, driver.ErrNotDone) {
			p.open = before
		}
		return driver.Grant{}, err
	}
	token := msg.Reply
	if what := msg.At(0).String(); what == "again" {
		token, span = msg.At(1), 1 // the span that it got first is not known
	} else if what != "" {
		p.open = before || msg.Twice
		return driver.Grant{}, p.refusal(keys[0], msg.Reply)
	}
	n, err := strconv.ParseInt(token.String(), 10, 64)
	if err != nil {
		return driver.Grant{}, fmt.Errorf("redis: the token is no number: %w", err)
	}
	h := board.HoldOf(&p.r)
	h.Twice = msg.Twice
	p.d.board.Hold(p.r.ID, h)
	return driver.Grant{Sent: sent, TTL: p.r.TTL, Token: n, Span: span}, nil
}

// refusal is what the script says if it gives nothing.
func (p *place) refusal(key string, a wire.Reply) error {
	switch a.At(0).String() {
	case "gone":
		return fmt.Errorf("redis: this hold was given up before its request arrived: %w", driver.ErrNotDone)
	case "type":
		return fmt.Errorf("redis key %q holds a %s, and a lock of this layout is a string: %w", key, a.At(1),
			&driver.MismatchError{Want: driver.Exclusive})
	}
	by := heldBy(p.r.Name, a.At(2).String(), a.At(1).Int())
	return &driver.HeldError{Ahead: -1, Remaining: by.Remaining, By: by}
}

// heldBy is who holds a name, by what its key holds and by what PTTL says: for ever, or how long. In its last
// millisecond a key has 0 left, which would mean that it is not known.
func heldBy(name, value string, left int64) driver.HeldBy {
	h := driver.HeldBy{Hold: driver.Hold{Kind: driver.Exclusive, Name: name, ID: owner(value), Permits: 1},
		Remaining: -1}
	if left >= 0 {
		h.Remaining = time.Duration(max(left, 1)) * time.Millisecond
	}
	return h
}

// Leave gives the place up, and what its request may have won.
func (p *place) Leave(ctx context.Context) error {
	p.silence()
	if p.open {
		h := p.r.Hold
		h.Token = 0
		if _, err := p.d.release(ctx, h, 0, h.TTL+server.Late, false); err != nil {
			return err
		}
	}
	p.open, p.over = false, true
	return nil
}

// Watch ticks when one of pawl's clients released the name, and about once a second in any case. The channel is closed
// when ctx ends or the driver is closed.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	return d.s.Watch(ctx, false, d.channels(d.prefix+name)...)
}
