// Package holds acquires, renews and releases holds on Redis, in the same way for every [Layout]. acquire.go, renew.go
// and release.go each send one kind of request, and dispatcher.go passes on the messages of other processes.
//
// # Lost responses
//
// Package server sends a request again when an attempt is lost, and every script recognizes its own effect. What is left
// for this package is a request that never gets a response, and the lost copy that reaches the server late. Against the
// copy, a release can bar the hold's ID: the scripts then refuse that ID for the TTL and [server.Late].
//
//	acquisition, granted after a loss   It is an ordinary hold. Its release bars the ID.
//	acquisition, refused after a loss   Try releases and bars the ID before it returns the refusal. If that fails, the
//	                                    outcome is unknown. A waiter goes on waiting instead, and bars the ID later.
//	acquisition, denied after a loss    Try attempts the same release, and returns the denial in any case. If the
//	                                    release fails too, what the lost copy has acquired expires with its TTL.
//	acquisition without a response      The outcome is unknown. The client calls Leave until it succeeds, which releases
//	                                    and bars the ID. A fair waiter may repeat Try instead, and gets the same hold.
//	renewal without a response          The error is not driver.ErrNotHeld. The client retries, and the lease keeps its
//	                                    old deadline.
//	release without a response          The hold stays known here, and the client repeats Release. If that finds no
//	                                    hold, the receipts tell whether an earlier release ended it or it was lost.
package holds

import (
	"cmp"
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Layout says how holds are written in Redis. It sets only those fields of a request that depend on its keys.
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
	Holder(r *driver.Request, owner, who string) driver.HeldBy
}

// Attempt is what a layout needs to know about one attempt, besides its request.
type Attempt struct {
	Span  int
	Grace time.Duration // how much longer than usual the waiter needs to respond when it is admitted
	Polls bool          // it receives no messages, so a script must not take a missing subscriber for a dead waiter
}

// Waiting is how a request waits.
type Waiting struct {
	Alive    time.Duration // for how long it counts as alive in the queue; 0: there is no queue, and it polls
	Channels []string      // where releases are published, besides the channel of its client
	Sharded  bool          // in a cluster, by sharded messages too

	// Ignores, unless it is nil, reports whether a message on Channels is no reason to try.
	Ignores func(message string) bool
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
	pooled
	server     *server.Server
	layout     Layout
	dispatcher *dispatcher
}

// pooled lets the client name a full pool.
type pooled = driverkit.Pooled

// New returns a Driver. It does no I/O.
func New(s *server.Server, l Layout) *Driver {
	d := &Driver{pooled: driverkit.NewPooled(s.PoolExhausted), server: s, layout: l}
	d.dispatcher = newDispatcher(s, d.Renew)
	return d
}

// Attach takes over a hold that another process acquired.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := cmp.Or(d.server.Life.ConfigErr, d.layout.Check(r.Hold), r.Check()); err != nil {
		return driver.Grant{}, err
	}
	r.TTL = d.layout.TTL(&r.Hold)
	channel := Channel(r.ID)
	stop := d.server.Listen(func(message string) {
		if message == "-"+r.ID {
			d.dispatcher.receive(message)
		} else if h := r.Hold; message == "" { // that message may have been missed
			h.TTL = checkOnly
			d.dispatcher.check([]driver.Hold{h})
		}
	}, wire.Unsharded, channel)
	d.server.Await(ctx, channel) // so that no release of the hold is missed
	sent := driver.Now()
	if err := d.Renew(ctx, []driver.Hold{r.Hold})[0]; err != nil {
		stop()
		return driver.Grant{}, err
	}
	// Only the process that acquired the hold knows whether its request was resent, so assume that it was.
	d.dispatcher.addHold(&r, hold{stop: stop, resent: true})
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
	r.Args = append(append(r.Args, server.Number(token)), more...)
	r.Timeout = max(h.TTL, time.Second)
	r.Priority = server.Finishing
	r.Replicate = true
	return d.server.Do(ctx, r)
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
func (d *Driver) Deaf() error { return d.server.PubSubErr() }

// Incarnation returns the server's run ID, and for how long it has run. A cluster is errors.ErrUnsupported.
func (d *Driver) Incarnation(ctx context.Context) (string, time.Duration, error) {
	return d.server.Incarnation(ctx)
}

// Survey returns what an operator should know of the server. A cluster is errors.ErrUnsupported.
func (d *Driver) Survey(ctx context.Context) (driver.Survey, error) { return d.server.Survey(ctx) }

// Examine is driver.Examiner. It needs the privileges for INFO, TIME and CONFIG GET.
func (d *Driver) Examine(ctx context.Context, ttl time.Duration) []driver.Finding {
	return d.server.Examine(ctx, ttl)
}

// Limits is driver.Limiter. Redis's default limit for a string is the only one.
func (d *Driver) Limits() driver.Limits {
	return driver.Limits{Result: 512 << 20, Value: 512 << 20, Holder: 512 << 20}
}

// isFinal reports whether no retry can fix err.
func isFinal(err error) bool { return server.PermanentClass(err) != nil }
