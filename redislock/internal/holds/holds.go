// Package holds acquires, renews and releases holds on Redis, in the same way for every [Layout]. acquire.go acquires
// them, and dispatcher.go passes on the messages of other processes.
package holds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// Layout says how holds are written in Redis. Of its requests only script, keys, arguments and slot count.
type Layout interface {
	// Check returns why h cannot be in this layout, or nil.
	Check(h driver.Hold) error

	// TTL returns the TTL that h is granted, which may be less than it asks for.
	TTL(h *driver.Hold) time.Duration

	// Span returns how many of the wanted tokens a hold gets. If its process may keep it for hand-offs, queue is the key
	// where other processes wait.
	Span(r *driver.Request, want int) (span int, queue string)

	Acquire(r *driver.Request, a Attempt) server.Request // replies as acquire_mutex.lua does for one request
	Release(r Release) server.Request                    // replies 1 or {1} if the hold was there
	Renew(h *driver.Hold) server.Request                 // may share a command; replies "1" or "0" for each
	Raise(h driver.Hold) (server.Request, error)         // gets the token as its next argument; replies as raise.lua does

	// Waiting returns how a request that was refused waits.
	Waiting(r *driver.Request) Waiting

	// Holder returns who is behind the owner that a refusal names. who is the description stored with the hold, or "".
	Holder(ctx context.Context, r *driver.Request, owner, who string) driver.HeldBy
}

// Attempt is what a layout needs to know about one attempt, besides its request.
type Attempt struct {
	Span  int
	Grace time.Duration // how much longer than usual the waiter needs to respond when it is admitted
	Polls bool          // it receives no messages, so it is not gone although nobody listens for it
}

// Waiting is how a request waits.
type Waiting struct {
	Alive    time.Duration // for how long it counts as alive in the queue; 0: there is no queue, and it polls
	Channels []string      // where releases are published, besides the channel of its client
	Sharded  bool          // in a cluster, by sharded messages too
}

// Release is the end of a hold or of a wait.
type Release struct {
	driver.Hold
	driver.End
	Leave        bool          // also leave the queue
	Bar          time.Duration // for how long to refuse requests of this ID that arrive later
	NotifyHolder bool          // this driver did not acquire it
}

// Driver is what the drivers of all layouts have in common.
type Driver struct {
	s          *server.Server
	layout     Layout
	dispatcher *dispatcher
}

// New returns a Driver. It does no I/O.
func New(s *server.Server, l Layout) *Driver {
	d := &Driver{s: s, layout: l}
	d.dispatcher = newDispatcher(s, d.Renew)
	return d
}

// release sends r, and reports whether the hold was there.
func (d *Driver) release(ctx context.Context, r Release) (found bool, receipt *server.Receipt, err error) {
	request := d.layout.Release(r)
	request.Timeout, request.Priority = max(r.TTL, time.Second), server.Finishing
	request.Replicate = r.Keep > 0 // a failover must not lose the result of a Once, or a minimum hold
	response, err := d.s.Do(ctx, request)
	return response.Int() == 1 || response.At(0).Int() == 1, response.Receipt, err
}

// Release ends a hold.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if err := d.layout.Check(h); err != nil {
		return err
	}
	mine, known := d.dispatcher.removeHold(h.ID)
	r := Release{Hold: h, End: end, NotifyHolder: !known}
	if !known || mine.resent {
		r.Bar = h.TTL + server.Late // a copy of its request may still be in flight
	}
	found, receipt, err := d.release(ctx, r)
	_, unconfirmed := errors.AsType[*server.ReplicationError](err)
	if unconfirmed && !found && mine.unknown == nil {
		err = nil // there was nothing to replicate
	}
	switch {
	case err != nil && known: // the next Release must know all this too
		if receipt != nil || !driver.Certain(err) {
			mine.unknown = &unknownRelease{receipt, unconfirmed, unconfirmed && found, mine.unknown}
		}
		d.dispatcher.addHold(&driver.Request{Hold: h, Notify: func(driver.Signal) {}},
			hold{resent: mine.resent, unknown: mine.unknown, unconfirmed: true})
	case err == nil && !found:
		err = d.settle(ctx, mine.unknown)
	}
	return err
}

// unknownRelease is a list of releases of one hold whose outcome is unknown, or that too few replicas confirmed.
type unknownRelease struct {
	receipt   *server.Receipt // nil: there is none to read
	responded bool            // the primary has said whether it found the hold
	found     bool
	earlier   *unknownRelease
}

// settle returns the result of a release that found no hold. An earlier one may have ended it.
func (d *Driver) settle(ctx context.Context, last *unknownRelease) error {
	if last == nil {
		return driver.ErrNotHeld
	}
	err := driver.ErrRevoked
	for r := last; r != nil; r = r.earlier {
		applied, known := r.found, r.responded
		if r.receipt != nil {
			applied, known = d.s.Applied(ctx, r.receipt)
		}
		if applied {
			return nil
		} else if !known {
			err = driver.ErrNotHeld
		}
	}
	return err
}

// maxRenewed limits the holds in one script, which then keeps the server busy for a fraction of a millisecond.
const maxRenewed = 128

// renewal is one request for several holds.
type renewal struct {
	server.Request
	indexes []int
}

// Renew extends holds, on a single server many with one request. What is gone is not created again.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	perScript := 1
	if len(hs) > 1 && d.s.Single(ctx) {
		perScript = maxRenewed
	}
	var all []*renewal
	for i, h := range hs {
		if errs[i] = d.layout.Check(h); errs[i] != nil {
			continue
		}
		one := d.layout.Renew(&h)
		if len(all) == 0 || all[len(all)-1].Names == perScript {
			all = append(all, &renewal{Request: server.Request{Script: one.Script, Priority: server.Renewal,
				Replicate: true}})
		}
		r := all[len(all)-1]
		r.Timeout = max(r.Timeout, h.TTL, time.Second)
		r.Keys, r.Args, r.indexes = append(r.Keys, one.Keys...), append(r.Args, one.Args...), append(r.indexes, i)
		r.Names++
	}
	task.Each(all, len(all), func(_ int, r *renewal) { // all at once, so that a silent node delays no other
		response, err := d.s.Do(ctx, r.Request) // too few replicas are an error beside a response
		found := response.String()
		for n, i := range r.indexes {
			switch errs[i] = err; {
			case len(found) != r.Names:
				errs[i] = cmp.Or(err, fmt.Errorf("redis: %d results for %d renewals", len(found), r.Names))
			case found[n] != '1':
				errs[i] = driver.ErrNotHeld
			case err == nil:
				d.dispatcher.renewed(hs[i].ID, hs[i].TTL)
			}
		}
	})
	return errs
}

// Attach takes over a hold that another process acquired.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := cmp.Or(d.s.Life.ConfigErr, d.layout.Check(r.Hold), r.Check()); err != nil {
		return driver.Grant{}, err
	}
	r.TTL = d.layout.TTL(&r.Hold)
	channel := Channel(r.ID)
	stop := d.s.Listen(func(message string) {
		if message == "-"+r.ID {
			d.dispatcher.receive(message)
		} else if h := r.Hold; message == "" { // that message may have been missed
			h.TTL = checkOnly
			d.dispatcher.check([]driver.Hold{h})
		}
	}, false, channel)
	d.s.Await(ctx, channel) // so that no release of the hold is missed
	sent := driver.Now()
	if err := d.Renew(ctx, []driver.Hold{r.Hold})[0]; err != nil {
		stop()
		return driver.Grant{}, err
	}
	d.dispatcher.addHold(&r, hold{stop: stop, resent: true}) // only the process that acquired it knows
	return driver.Grant{Sent: sent, TTL: r.TTL, Token: r.Token, Span: 1}, nil
}

// Raise lets later tokens begin above token, if the hold is there.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	reply, err := d.sendRaise(ctx, h, token)
	if err != nil {
		return err
	}
	return raiseError(reply.Int(), token)
}

// RaiseWithInfo is Raise for a layout whose script can also reply with INFO, as raise.lua of package redislock does.
func RaiseWithInfo(ctx context.Context, d *Driver, h driver.Hold, token int64) (info string, err error) {
	reply, err := d.sendRaise(ctx, h, token, "info")
	if err != nil {
		return "", err
	}
	return reply.At(1).String(), raiseError(reply.At(0).Int(), token)
}

func (d *Driver) sendRaise(ctx context.Context, h driver.Hold, token int64, more ...string) (server.Response, error) {
	if token < 1 {
		return server.Response{}, server.Invalid("a token is above 0, not %d", token)
	}
	r, err := d.layout.Raise(h)
	if err != nil {
		return server.Response{}, err
	}
	r.Timeout, r.Args = max(h.TTL, time.Second), append(append(r.Args, server.Number(token)), more...)
	r.Priority, r.Replicate = server.Finishing, true
	return d.s.Do(ctx, r)
}

func raiseError(result, token int64) error {
	switch result {
	case 1:
		return nil
	case -1:
		return server.Invalid("the token %d is more than ten years ahead of the server's clock", token)
	}
	return driver.ErrNotHeld
}

// Deaf returns why waiters poll instead of being notified through pub/sub, or nil if they are notified.
func (d *Driver) Deaf() error { return d.s.PubSubErr() }

// Incarnation returns the server's run ID, and for how long it has run. A cluster is errors.ErrUnsupported.
func (d *Driver) Incarnation(ctx context.Context) (string, time.Duration, error) {
	return d.s.Incarnation(ctx)
}

// Survey returns what an operator should know of the server. A cluster is errors.ErrUnsupported.
func (d *Driver) Survey(ctx context.Context) (driver.Survey, error) { return d.s.Survey(ctx) }

// Examine is driver.Examiner. It needs the privileges for INFO, TIME and CONFIG GET.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	return d.s.Examine(ctx)
}

// Limits is driver.Limiter. Redis's default limit for a string is the only one.
func (d *Driver) Limits() driver.Limits {
	return driver.Limits{Result: 512 << 20, Value: 512 << 20, Holder: 512 << 20}
}

// isFinal reports whether no retry can fix err.
func isFinal(err error) bool { return server.PermanentClass(err) != nil }
