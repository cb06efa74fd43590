// Package redislock implements the driver for pawl's own layout and for Redisson's, over any client library. The public
// packages redislock (rueidis) and goredis (go-redis) export its types as aliases, so that a program compiles only the
// library that it uses.
//
// The package must keep its name. Package pawl orders the locks of different backends by the name of the driver's type,
// and processes of all versions must agree on that order.
package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/format1"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Options change how a Driver uses Redis. The zero value, like nil, is the default.
type Options struct {
	// Prefix is put before every name: a namespace, at most 1024 bytes. The default is "pawl:" for New, so that no lock
	// is ever a key of the application's, and none for NewRedisson, so that Java sees exactly the name that pawl was
	// given.
	//
	// For New, keys that begin with the prefix and "{" are pawl's, so the application must have none. If it has the key
	// of the prefix and "clock", pawl leaves that as it is, unless it has 16 or 17 digits and a TTL, like pawl's own.
	Prefix string

	// Fenced, for NewRedisson, takes the tokens of mutexes and fair mutexes from the counter of Redisson's fenced lock,
	// one for each hold, so that both clients number their holds together. By default pawl numbers for itself. All
	// clients of a name must agree on it.
	//
	// That counter does not follow the clock. If the server loses it, tokens start again at 1, and a resource that has
	// seen higher ones refuses every holder until the tokens are raised.
	Fenced bool

	// Replicas is how many replicas must confirm a hold, or its renewal, before it counts (WAIT). They have a tenth of
	// the TTL for that, at least 50 ms and at most a second. A hold that fewer have confirmed is released, and the error
	// matches driver.ErrNotDone; such a renewal does not count. The result of a Once, a tick, a minimum hold, a raised
	// token and a new limit wait for the replicas too. If too few confirm one, it stays at the primary, and the error
	// says that the outcome is unknown.
	//
	// A hold then survives a failover to any replica that confirmed it. That is not consensus: docs/redis.md says what
	// can still be lost. Each acquisition waits for the replicas and is not merged with others, and without enough
	// replicas nothing is granted. The default is 0: a failover may lose the latest holds.
	Replicas int

	// NoMessages says that the server, or a proxy in between, has no SUBSCRIBE and PUBLISH. The driver notices by
	// itself when they are refused; a proxy that just closes the connection needs the option. Waiters then poll every
	// 50 to 500 ms.
	NoMessages bool

	// NoMerging keeps every script to one name, with its keys in one slot. By default several names share a script
	// under load and in renewals, but only after probes have shown that one server holds all keys. Set it for a proxy
	// that routes some keys elsewhere by rules other than their hash, such as by prefix.
	//
	// Such a driver, like one whose user may not run INFO, keeps the last token of each name instead of one for all
	// names. If the clients of a name differ in this, its tokens rise only while the server's clock is not set back.
	NoMerging bool

	// Deprecated: NoScripts is ignored: the driver always needs EVALSHA and EVAL.
	NoScripts bool

	// Logger gets one warning when the server turns out to allow no messages, and one if processes of stored format 1
	// have used it. Default slog.Default().
	Logger *slog.Logger
}

// Driver keeps locks on a Redis server. It is safe for concurrent use. Besides [driver.Driver] it is a
// [driver.Inspector], Watcher, Attacher, Raiser, Resizer, ResultStore, Examiner, Incarnated and Surveyed.
//
// Its method Deaf returns why waiters are not notified through pub/sub, or nil if they are. Without it each waiter
// polls every 50 to 500 ms.
type Driver struct {
	*common
	s      *server.Server
	layout layout

	format1 *format1.Detector
}

// common acquires, renews and releases locks: see internal/holds/acquire.go.
type common = holds.Driver

// LayoutName selects one of the two layouts of this package. It is spelled as in a URL.
type LayoutName string

// The layouts.
const (
	Own      LayoutName = "pawl"
	Redisson LayoutName = "redisson"
)

// New makes a driver over a client that stays the caller's. It does no I/O. If clientErr is not nil, the client cannot
// be used, and every call returns that error.
func New(client wire.Client, clientErr error, name LayoutName, opts *Options) *Driver {
	o := *cmp.Or(opts, &Options{})
	return newDriver(server.New(client, o.forServer(name, clientErr)), name, o)
}

// Open makes a driver that owns the connection which connect opens.
func Open(ctx context.Context, connect server.Connector, name LayoutName, opts *Options) (*Driver, error) {
	o := *cmp.Or(opts, &Options{})
	s, err := connect(ctx, o.forServer(name, nil))
	if err != nil {
		return nil, err
	}
	return newDriver(s, name, o), nil
}

// ownPrefix returns what the keys that belong to no name begin with.
func (o *Options) ownPrefix(name LayoutName) string {
	if name == Redisson {
		return ownPrefix
	}
	return cmp.Or(o.Prefix, ownPrefix)
}

// check returns what is wrong with o, or nil.
func (o *Options) check(name LayoutName) error {
	switch {
	case o.Replicas < 0 || o.Replicas > 1000:
		return invalid("Options.Replicas is %d", o.Replicas)
	case len(o.Prefix) > 1024:
		return invalid("Options.Prefix has %d bytes, at most 1024 are allowed", len(o.Prefix))
	case o.Fenced && name != Redisson:
		return invalid("Options.Fenced is for NewRedisson; pawl's own names have tokens in any case")
	}
	return nil
}

// forServer returns the options of the driver's server.
func (o *Options) forServer(name LayoutName, clientErr error) server.Options {
	return server.Options{ConfigErr: cmp.Or(clientErr, o.check(name)), Prefix: o.ownPrefix(name), Replicas: o.Replicas,
		NoMerging: o.NoMerging, NoMessages: o.NoMessages, Logger: o.Logger}
}

func newDriver(s *server.Server, name LayoutName, o Options) *Driver {
	givenPrefix := o.Prefix
	own := o.ownPrefix(name)
	if name == Own {
		o.Prefix = own
	}
	d := &Driver{s: s}
	d.layout = layout{redisson: name == Redisson, s: s, opts: o, clients: newClientRegistry(s, own+clientKey)}
	d.common = holds.New(s, &d.layout)
	d.format1 = newDetector(&d.layout, givenPrefix, own)
	return d
}

// Close stops what the driver started, and the client if Open made it. It releases no hold, and returns within about 3 s
// even if the server does not respond.
func (d *Driver) Close() error {
	d.layout.clients.close(holds.Idle(d.common))
	d.s.Close()
	return nil
}

// Attach takes over a hold that another process acquired.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	d.layout.clients.register(r.ID, &r.Who)
	return d.common.Attach(ctx, r)
}

// RaiseAndIncarnation is Raise and Incarnation in one request, for package redlock. The incarnation is also returned
// with [driver.ErrNotHeld]. If the server may have shards, or gives scripts no INFO, the error matches
// [errors.ErrUnsupported], and the caller must call both methods instead.
func (d *Driver) RaiseAndIncarnation(ctx context.Context, h driver.Hold, token int64) (string, time.Duration, error) {
	if !d.s.Single(ctx) {
		return "", 0, fmt.Errorf("redislock: the server may have shards: %w", errors.ErrUnsupported)
	}
	info, raiseErr := holds.RaiseWithInfo(ctx, d.common, h, token)
	if raiseErr != nil && !errors.Is(raiseErr, driver.ErrNotHeld) {
		return "", 0, raiseErr
	}
	id, age, err := server.ParseIncarnation(info)
	return id, age, cmp.Or(err, raiseErr)
}

// Resize changes the limit of a semaphore that somebody uses or waits for.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	h := driver.Hold{Kind: driver.Permits, Name: name, ID: "resize", Permits: 1}
	if err := cmp.Or(d.layout.Check(h), driver.CheckLimit(limit)); err != nil {
		return err
	}
	script := resizeShared
	if d.layout.redisson {
		script = resizePermits
	}
	timeout := time.Second
	if d.layout.opts.Replicas > 0 { // they get a tenth of it
		timeout = 10 * time.Second
	}
	request := scriptRequest(script, d.layout.keys(h), []string{strconv.Itoa(limit)})
	request.Timeout, request.Replicate = timeout, true
	a, err := d.s.Do(ctx, request)
	switch {
	case err != nil:
		return err
	case a.Len() > 0:
		return &driver.MismatchError{Have: driver.KindOf(a.At(1).String()), Want: driver.Permits}
	case a.Int() != 1:
		return driver.ErrNotHeld
	}
	return nil
}
