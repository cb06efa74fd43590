package redislock

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// ending is the end of a hold or of a place.
type ending struct {
	hold   driver.Hold
	last   int64         // the last token used
	keep   time.Duration // how long the name stays taken
	result string        // of a Once
	leave  bool          // also leave the line
	refuse time.Duration // how long to refuse requests of this ID that come later
	robbed bool          // somebody else has it, and is to be told
}

// plain reports whether there is nothing besides.
func (e ending) plain() bool { return e.keep <= 0 && !e.leave && e.refuse == 0 && !e.robbed }

// more are the arguments behind the ID and its token.
func (e ending) more() []string {
	flag := func(b bool) string {
		if b {
			return "1"
		}
		return ""
	}
	return []string{number(e.last), millis(e.keep), flag(e.leave), millis(e.refuse), flag(e.robbed)}
}

// finish carries out an ending. It returns whether there was a hold.
func (d *Driver) finish(ctx context.Context, e ending) (bool, error) {
	f := d.form(e.hold.Kind)
	more := f.ending(e)
	args := append(make([]string, 0, 3+len(more)), e.hold.ID, number(e.hold.Token))
	if f.end == unlock { // which takes many requests, and most have no more
		args = append(args, strconv.Itoa(len(more)))
	}
	a, err := d.s.Do(ctx, server.Request{Limit: max(e.hold.TTL, time.Second), Script: f.end, Keys: d.keys(e.hold),
		Args: append(args, more...)})
	if err != nil {
		return false, err
	}
	return a.Int() == 1 || a.Twice, nil // the first request may have done it
}

// Release ends a hold.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if err := d.check(h); err != nil {
		return err
	}
	mine, known := d.board.Release(h.ID)
	e := ending{hold: h, last: end.Last, keep: end.Keep, result: string(end.Value), robbed: !known}
	if e.last == 0 || d.fenced(h.Kind) { // the counter is Redisson's
		e.last = h.Token
	}
	if h.Token == 0 || mine.Twice {
		e.refuse = h.TTL + server.Late // its request may still be on the way
	}
	there, err := d.finish(ctx, e)
	if err == nil && !there {
		err = driver.ErrNotHeld
	}
	return err
}

// Renew extends holds, many with one request.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	return d.board.Renew(ctx, hs, renew, d.opts.Replicas, func(h *driver.Hold) (keys, args []string, err error) {
		if err := d.check(*h); err != nil {
			return nil, nil, err
		}
		d.people.here(h.ID, nil)
		f, all := d.form(h.Kind), d.keys(*h)
		for _, k := range f.renewed {
			keys = append(keys, all[k])
		}
		args = []string{f.word, h.ID + f.field, millis(max(h.TTL, 1))}
		if f.word == "permits" {
			names := permitNames(h.ID, held(h))
			args = append(append(args, strconv.Itoa(len(names))), names...)
		}
		return keys, args, nil
	})
}

// Attach takes over a hold that another process got.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := d.check(r.Hold); err != nil {
		return driver.Grant{}, err
	}
	d.people.here(r.ID, &r.Who)
	return d.board.Attach(ctx, &r)
}

// Raise lets later tokens begin above token.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	if err := d.check(h); err != nil {
		return err
	}
	f, all := d.form(h.Kind), d.keys(h)
	keys, field, word := []string{all[0], all[2]}, h.ID+f.field, f.word
	if f.raised > 0 {
		keys = append(keys, all[f.raised])
	}
	switch {
	case word == "permits":
		field = permitNames(h.ID, 1)[0]
	case d.fenced(h.Kind):
		keys, word = append(keys, all[len(all)-1]), "fenced"
	}
	return d.board.Raise(ctx, h.TTL, token, raise, keys, field, word)
}

// Resize changes the limit of a semaphore that somebody uses or waits for.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	h := driver.Hold{Kind: driver.Permits, Name: name, ID: "resize", Permits: 1}
	if err := cmp.Or(d.check(h), driver.CheckLimit(limit)); err != nil {
		return err
	}
	script := resize
	if d.java {
		script = resizeJava
	}
	a, err := d.s.Do(ctx, server.Request{Limit: time.Second, Script: script, Keys: d.keys(h),
		Args: []string{strconv.Itoa(limit)}})
	switch {
	case err != nil:
		return err
	case len(a.All()) > 0:
		return &driver.MismatchError{Have: kindOf(a.At(1).String()), Want: driver.Permits}
	case a.Int() != 1:
		return driver.ErrNotHeld
	}
	return nil
}

// Incarnation is the server's run id, and how long it runs; a cluster is errors.ErrUnsupported.
func (d *Driver) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	return d.s.Incarnation(ctx)
}

// Survey says what an operator should know of the server; a cluster is errors.ErrUnsupported.
func (d *Driver) Survey(ctx context.Context) (driver.Survey, error) {
	return d.s.Survey(ctx)
}

// Examine is driver.Examiner. It needs the rights to INFO, TIME and CONFIG GET, which locks do not need.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	return d.s.Examine(ctx, d.opts.Replicas)
}
