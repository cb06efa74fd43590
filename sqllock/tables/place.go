package tables

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// place is a contender's place. This table has no line: whoever asks first when the row is free gets it.
type place struct {
	d    *Driver
	r    driver.Request
	news task.Notifier

	// Calls on one place never overlap, so these need no lock.
	open bool // a COMMIT may be under way, or has won something
	over bool
}

// Try makes one attempt.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	switch {
	case p.over, p.open:
		return driver.Grant{}, task.ErrLeft
	case span < 1 || int64(span) > state.WidestSpan:
		return driver.Grant{}, invalid("%d tokens at once: at least 1 and at most %d", span, int64(state.WidestSpan))
	}
	var g driver.Grant
	err := p.d.do(ctx, "try", p.r.TTL, func(ctx context.Context, t *table) (err error) {
		g, err = p.once(ctx, t, span)
		return err
	})
	switch {
	case err == nil:
		p.open = true
		p.d.poll.remove(p)
		p.d.clean()
	case p.r.Wait && errors.Is(err, driver.ErrHeld):
		p.d.poll.add(p)
	case errors.Is(err, fault.ErrUnknown):
		p.open = true
	case !answered(err) && !errors.Is(err, driver.ErrNotDone):
		err = fmt.Errorf("%w: %w", driver.ErrNotDone, err)
	}
	return g, err
}

func (p *place) once(ctx context.Context, t *table, span int) (driver.Grant, error) {
	d, key := p.d, p.d.stored(p.r.Name)
	if err := t.fits(key); err != nil {
		return driver.Grant{}, invalid("the name %.80q: %v", key, err)
	}
	g := driver.Grant{Sent: driver.Now(), TTL: p.r.TTL, Span: 1}
	seen, err := d.read(ctx, t, key)
	if err != nil {
		return driver.Grant{}, err
	}
	if seen.like != nil {
		return driver.Grant{}, invalid("the name %.80q cannot be told from %.80q, which is in the table %s: its "+
			"column %s compares by the collation %s; choose another name, or give the column a binary collation", key,
			seen.like.key, d.lay.table, d.lay.key, t.collation)
	}
	l := seen.rows[key]
	switch {
	case l.heldAt(seen.now) && l.is(driver.Hold{ID: p.r.ID}): // asked twice: still one hold
		if err := d.Renew(ctx, []driver.Hold{p.r.Hold})[0]; err != nil {
			return driver.Grant{}, err
		}
		_, g.Token, _, _ = parse(l.by)
		return g, nil
	case l.heldAt(seen.now):
		by := l.shown(p.r.Name, seen.now)
		return driver.Grant{}, &driver.HeldError{By: by, Remaining: by.Remaining, Ahead: -1}
	}
	err = d.transact(ctx, p.r.TTL, func(tx *sql.Conn) error {
		if d.lay.tokens != "" {
			g.Span = span
			if g.Token, err = d.wire.number(ctx, d, tx, key, seen.now, span); err != nil {
				return err
			}
			if g.Token < 1 || g.Token > state.LargestToken {
				return invalid("the tokens of %q are used up: somebody changed the table %s", p.r.Name, d.lay.tokens)
			}
		}
		by, err := compose(p.r.ID, g.Token, p.r.Who, t.byChars)
		if err != nil {
			return invalid("%s: %v", d.lay.table, err)
		}
		next := line{key: key, by: by, at: t.floor(seen.now), until: t.ceil(seen.now + p.r.TTL.Microseconds())}
		s := d.statement()
		if l == nil {
			d.insert(s, t, next)
		} else {
			d.update(s, t, l, next, true)
		}
		return one(s.exec(ctx, tx))
	})
	if fault.Of(err).Duplicate { // somebody else was first, or has a name that is the same to the table
		err = fault.ErrConflict
	}
	return g, err
}

// Leave gives back what an unanswered Try may have won. A COMMIT that is still under way keeps its row locked, whether
// it inserts or updates it, so an attempt to insert the same row waits for its end. Then the row tells.
func (p *place) Leave(ctx context.Context) error {
	d := p.d
	p.over = true
	d.poll.remove(p)
	if !p.open {
		return nil
	}
	key := d.stored(p.r.Name)
	err := d.do(ctx, "leave", max(p.r.TTL, 5*time.Second), func(ctx context.Context, t *table) error {
		seen, err := d.read(ctx, t, key)
		if err != nil {
			return err
		}
		return d.transact(ctx, p.r.TTL, func(tx *sql.Conn) error {
			s := d.statement()
			d.insert(s, t, line{key: key, by: p.r.ID, at: t.floor(seen.now), until: t.floor(seen.now)})
			switch n, err := s.exec(ctx, tx); {
			case err == nil && n > 0:
				return errNothing // there was no row, and there is to be none
			case err != nil && !fault.Of(err).Duplicate:
				return err
			}
			seen, err := d.readIn(ctx, tx, t, forUpdate, key)
			if err != nil {
				return err
			}
			l := seen.rows[key]
			if !l.heldAt(seen.now) || !l.is(driver.Hold{ID: p.r.ID}) {
				return errNothing
			}
			s = d.statement()
			d.free(s, t, l, seen.now)
			return one(s.exec(ctx, tx))
		})
	})
	if errors.Is(err, errNothing) {
		err = nil
	}
	p.open = err != nil
	return err
}

var errNothing = errors.New("there is nothing to undo")
