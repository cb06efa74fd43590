package holds

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// place is one contender. Calls on it never overlap.
type place struct {
	d *Driver
	r driver.Request

	inLine   bool // may be in line
	open     bool // a request may be under way, or have won something
	over     bool // left
	polls    int
	unlisten func() // ends listening to the channels of the name; nil: it has not begun
}

// Enter makes a place. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := cmp.Or(d.s.Life.Ready(ctx), r.Check(), d.layout.Check(r.Hold)); err != nil {
		return nil, err
	}
	r.Value = bytes.Clone(r.Value)
	return &place{d: d, r: r}, nil
}

// Try makes one attempt. A place that waits is in line before it listens, and asks once more after it listens, so that
// no release falls between.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	switch {
	case p.over:
		return driver.Grant{}, task.ErrLeft
	case span < 1:
		return driver.Grant{}, server.Invalid("a grant has at least one token, not %d", span)
	}
	d, id := p.d, p.r.ID
	channel := d.news.channel(id)
	if p.r.Wait {
		d.news.wait(id, p.r.Notify)
	}
	live := !p.r.Wait || d.s.Live(channel)
	g, err := p.attempt(ctx, span)
	if p.r.Wait && errors.Is(err, driver.ErrHeld) {
		w := d.layout.Waiting(&p.r)
		if p.inLine = w.Alive > 0; p.unlisten == nil && w.Channels != nil {
			p.unlisten, live = d.s.Listen(func(message string) {
				if message != "" {
					d.news.later(id, 0)
				}
			}, w.Sharded, w.Channels...), false
		}
		if !live && d.s.Await(ctx, append(w.Channels, channel)...) {
			live = true
			g, err = p.attempt(ctx, span)
		}
		if held, ok := errors.AsType[*driver.HeldError](err); ok {
			p.rest(held, w.Alive, live && d.s.Deaf() == nil)
			return g, err
		}
	}
	if err == nil || !p.inLine && !p.open { // there will be no Leave
		p.silence()
	}
	return g, err
}

// rest says when a waiting place is to look again, though nobody calls it.
func (p *place) rest(e *driver.HeldError, alive time.Duration, hears bool) {
	again, first, last := alive/3, 100*time.Millisecond, 500*time.Millisecond
	if alive == 0 { // other clients of such a layout tell nobody
		hears, first, last = false, 10*time.Millisecond, 250*time.Millisecond
	}
	if !hears {
		most := min(first<<min(p.polls, 5), last)
		again = most/2 + rand.N(most/2)
		p.polls++
	}
	if e.Again = min(cmp.Or(e.Again, again), again); e.Remaining > 0 && e.Remaining < e.Again {
		e.Again = e.Remaining + time.Millisecond
	}
}

// attempt asks the store once.
func (p *place) attempt(ctx context.Context, span int) (driver.Grant, error) {
	d, r := p.d, &p.r
	span, line := d.layout.Span(r, span)
	if line != "" { // others may want it before its grant is heard of
		d.news.hold(r, hold{line: line, asked: true})
	}
	req := d.layout.Take(r, span)
	req.Limit, req.Replicas = r.TTL, d.replicas
	before := p.open
	p.open = true
	g := driver.Grant{Sent: driver.Now(), TTL: r.TTL, Span: span}
	a, err := d.s.Do(ctx, req)
	if few, _ := errors.AsType[*server.FewError](err); err == nil || few != nil {
		err = p.read(ctx, req.Keys[0], a.Reply, &g)
		if err == nil && few != nil {
			err = p.giveBack(ctx, g.Token, few)
		}
	}
	switch {
	case err == nil:
		d.news.hold(r, hold{line: line, twice: a.Twice || before})
		return g, nil
	case line != "":
		d.news.release(r.ID)
	}
	if driver.Certain(err) && !errors.Is(err, driver.ErrDenied) { // an ACL may stop a script halfway
		p.open = before || a.Twice
	}
	if waits := r.Wait && errors.Is(err, driver.ErrHeld); a.Twice && !waits { // nobody will leave this place
		if failed := p.undo(ctx); failed != nil {
			err = fmt.Errorf("redis: a request that was sent twice may still arrive: %v", failed)
		}
	}
	return driver.Grant{}, err
}

// giveBack ends a hold that too few replicas have got.
func (p *place) giveBack(ctx context.Context, token int64, why error) error {
	h := p.r.Hold
	h.Token = token
	if _, err := p.d.finish(ctx, Ending{Hold: h, Leave: true}); err != nil {
		return fmt.Errorf("%w; it could not be given back: %w", why, err)
	}
	p.inLine = false
	return fmt.Errorf("%w: %w", why, driver.ErrNotDone)
}

// read reads the answer of a script that takes: a token, or an array that begins with a word.
func (p *place) read(ctx context.Context, key string, a wire.Reply, g *driver.Grant) error {
	token := a.String()
	switch what := a.At(0).String(); what {
	case "again", "new":
		if what == "again" {
			g.Span = 1 // what it had at first is not known
		}
		if token = a.At(1).String(); p.r.Kind == driver.Permits {
			g.Limit = int(a.At(2).Int())
		}
	case "held":
		e := &driver.HeldError{Ahead: int(a.At(3).Int()), Again: time.Duration(a.At(2).Int()) * time.Millisecond,
			Remaining: Remaining(a.At(1).Int())}
		if owners := a.At(4); owners.Len() > 0 {
			e.By = p.d.layout.Holder(ctx, &p.r, owners.At(0).String())
			e.By.Remaining = e.Remaining
			if v := a.At(5).String(); v != "" {
				e.By.Value = []byte(v)
			}
		}
		return e
	case "done":
		p.inLine = false
		return &driver.DoneError{Value: []byte(a.At(2).String()),
			Remaining: time.Duration(a.At(1).Int()) * time.Millisecond}
	case "mismatch":
		e := &driver.MismatchError{Have: driver.KindOf(a.At(1).String()), Want: p.r.Kind, HaveLimit: int(a.At(2).Int())}
		if other, ok := strings.CutPrefix(a.At(1).String(), "type:"); ok {
			return fmt.Errorf("redis key %q belongs to something else (a %s that is no lock of this layout): %w",
				key, other, e)
		}
		return e
	case "gone": // no ErrNotDone: the same request would fail again, so the client is to ask under a new ID
		return errors.New("redis: this hold was given up before its request arrived")
	}
	var err error
	if g.Token, err = strconv.ParseInt(token, 10, 64); err != nil {
		return fmt.Errorf("redis: an unknown answer %q", token)
	}
	return nil
}

// Remaining returns what PTTL says. In its last millisecond a key has 0 left, which would mean that it is not known.
func Remaining(left int64) time.Duration {
	switch left {
	case -2: // there is no key
		return 0
	case -1: // for ever
		return -1
	}
	return time.Duration(max(left, 1)) * time.Millisecond
}

// Leave gives the place up.
func (p *place) Leave(ctx context.Context) error {
	p.silence()
	p.over = true
	return p.undo(ctx)
}

// undo takes out of the store whatever the place has there, and bars a request of it that is still on its way.
func (p *place) undo(ctx context.Context) error {
	e := Ending{Hold: p.r.Hold, Leave: true}
	if e.Token = 0; p.open {
		e.Refuse = p.r.TTL + server.Late
	} else if !p.inLine {
		return nil
	}
	_, err := p.d.finish(ctx, e)
	if err == nil {
		p.inLine, p.open = false, false
	}
	return err
}

// silence ends all news for the place.
func (p *place) silence() {
	if p.r.Wait {
		p.d.news.wait(p.r.ID, nil)
	}
	if p.unlisten != nil {
		p.unlisten()
		p.unlisten = nil
	}
}
