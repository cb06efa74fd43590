// Package holds takes, renews and releases holds on Redis, in the same way for every [Layout]. acquire.go takes them,
// and news.go passes on what other processes tell.
package holds

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// Layout says how holds are written in Redis. Of its requests only script, keys and arguments count.
type Layout interface {
	// Check returns why h cannot be in this layout, or nil.
	Check(h driver.Hold) error

	// Span returns how many of the wanted tokens a hold gets. If its process may keep it for others of its own, line is
	// the key where other processes wait.
	Span(r *driver.Request, want int) (span int, line string)

	Take(r *driver.Request, span int) server.Request // replies as lock.lua does for one request
	End(e Ending) server.Request                     // replies 1 if the hold was there
	Renew(h *driver.Hold) server.Request             // may share a command; replies "1" or "0" for each
	Raise(h driver.Hold) (server.Request, error)     // gets the token as its last argument; replies as raise.lua does

	// Waiting returns how a place that was refused waits.
	Waiting(r *driver.Request) Waiting

	// Holder returns who stands behind the owner that a refusal names.
	Holder(ctx context.Context, r *driver.Request, owner string) driver.HeldBy
}

// Waiting is how a place waits.
type Waiting struct {
	Alive    time.Duration // for how long it counts as alive in the line; 0: there is no line, and it polls
	Channels []string      // where it hears of releases, besides the channel of its client
	Sharded  bool          // in a cluster, by sharded messages too
}

// Ending is the end of a hold or of a place.
type Ending struct {
	driver.Hold
	driver.End
	Leave  bool          // also leave the line
	Refuse time.Duration // for how long to refuse requests of this ID that come later
	Robbed bool          // this driver did not get it, so its holder is to be told
}

// Driver is what the drivers of all layouts have in common.
type Driver struct {
	s        *server.Server
	layout   Layout
	replicas int // that must confirm a hold
	news     *news
}

// New makes a Driver. It does no I/O.
func New(s *server.Server, l Layout, replicas int) *Driver {
	d := &Driver{s: s, layout: l, replicas: replicas}
	d.news = newNews(s, d.Renew)
	return d
}

// finish carries out an Ending. It returns whether there was a hold.
func (d *Driver) finish(ctx context.Context, e Ending) (bool, error) {
	r := d.layout.End(e)
	r.Limit, r.Ends = max(e.TTL, time.Second), true
	a, err := d.s.Do(ctx, r)
	return a.Int() == 1 || a.Twice, err // the first request may have done it
}

// Release ends a hold.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if err := d.layout.Check(h); err != nil {
		return err
	}
	mine, known := d.news.release(h.ID)
	e := Ending{Hold: h, End: end, Robbed: !known}
	if !known && h.Token == 0 || mine.twice {
		e.Refuse = h.TTL + server.Late // its request may still be on the way
	}
	there, err := d.finish(ctx, e)
	if err == nil && !there {
		err = driver.ErrNotHeld
	} else if err != nil && mine.twice { // the next Release must know that, too
		d.news.hold(&driver.Request{Hold: h, Notify: func(driver.Signal) {}}, hold{twice: true})
	}
	return err
}

// together is how many holds one script renews. It keeps the server busy for about a fifth of a millisecond.
const together = 128

// renewal is one request for several holds.
type renewal struct {
	server.Request
	of []int
}

// Renew extends holds, many with one request. What is gone is not made again.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	var all []*renewal
	merge := len(hs) > 1 && d.s.Merges(ctx)
	for i := range hs {
		if errs[i] = d.layout.Check(hs[i]); errs[i] != nil {
			continue
		}
		one := d.layout.Renew(&hs[i])
		if len(all) == 0 || len(all[len(all)-1].of) == together || !merge {
			all = append(all, &renewal{Request: server.Request{Script: one.Script, Replicas: d.replicas}})
		}
		r := all[len(all)-1]
		r.Limit = max(r.Limit, hs[i].TTL, time.Second)
		r.Keys, r.Args, r.of = append(r.Keys, one.Keys...), append(r.Args, one.Args...), append(r.of, i)
	}
	task.Each(all, len(all), func(_ int, r *renewal) {
		a, err := d.s.Do(ctx, r.Request) // too few replicas are an error beside an answer
		there := a.String()
		for n, i := range r.of {
			switch errs[i] = err; {
			case len(there) != len(r.of):
				errs[i] = cmp.Or(err, fmt.Errorf("redis: %d answers to %d renewals", len(there), len(r.of)))
			case there[n] != '1':
				errs[i] = driver.ErrNotHeld
			case err == nil:
				d.news.renewed(hs[i].ID, hs[i].TTL)
			}
		}
	})
	return errs
}

// Attach takes over a hold that another process got.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := cmp.Or(d.s.Life.Bad, d.layout.Check(r.Hold), r.Check()); err != nil {
		return driver.Grant{}, err
	}
	channel := Channels + Client(r.ID)
	end := d.s.Listen(func(message string) {
		if message == "-"+r.ID {
			d.news.hear(message)
		} else if h := r.Hold; message == "" { // that message may have been missed
			h.TTL = looking
			d.news.check([]driver.Hold{h}, false)
		}
	}, false, channel)
	d.s.Await(ctx, channel) // so that no end of the hold is missed
	sent := driver.Now()
	if err := d.Renew(ctx, []driver.Hold{r.Hold})[0]; err != nil {
		end()
		return driver.Grant{}, err
	}
	d.news.hold(&r, hold{end: end})
	return driver.Grant{Sent: sent, TTL: r.TTL, Token: r.Token, Span: 1}, nil
}

// Raise lets later tokens begin above token, if the hold is there.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	if token < 1 {
		return server.Invalid("a token is above 0, not %d", token)
	}
	r, err := d.layout.Raise(h)
	if err != nil {
		return err
	}
	r.Limit, r.Args = max(h.TTL, time.Second), append(r.Args, server.Number(token))
	a, err := d.s.Do(ctx, r)
	switch {
	case err != nil:
		return err
	case a.Int() == -1:
		return server.Invalid("the token %d is more than ten years ahead of the server's clock", token)
	case a.Int() != 1:
		return driver.ErrNotHeld
	}
	return nil
}

// Deaf returns why waiters are not called by messages, or nil if they are.
func (d *Driver) Deaf() error { return d.s.Deaf() }

// Incarnation returns the server's run id, and for how long it has run. A cluster is errors.ErrUnsupported.
func (d *Driver) Incarnation(ctx context.Context) (string, time.Duration, error) {
	return d.s.Incarnation(ctx)
}

// Survey returns what an operator should know of the server. A cluster is errors.ErrUnsupported.
func (d *Driver) Survey(ctx context.Context) (driver.Survey, error) { return d.s.Survey(ctx) }

// Examine is driver.Examiner. It needs the rights to INFO, TIME and CONFIG GET, which locks do not need.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	return d.s.Examine(ctx, d.replicas)
}
