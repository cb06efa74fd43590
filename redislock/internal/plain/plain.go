// Package plain implements the driver for the layout of plain string keys, over any client library. The public packages
// plain (rueidis) and goredis (go-redis) export its types as aliases.
//
// The package must keep its name. Package pawl orders the locks of different backends by the name of the driver's type,
// and processes of all versions must agree on that order.
package plain

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

//go:embed lua/*.lua
var files embed.FS

var (
	acquire = server.Load(files, "acquire").Granting().WithBackups()
	release = server.Load(files, "release").WithBackups().WithReceipt()
	renew   = server.Load(files, "renew").WithBackups()
	raise   = server.Load(files, "raise")
	inspect = server.Load(files, "inspect").ReadingBackups()
)

var invalid, millis, number = server.Invalid, server.Millis, server.Number

// Options are documented in the public packages plain and goredis. Each declares the same unnamed struct, for the
// reason given at Options of internal/redislock.
type Options = struct {
	Prefix         string
	SpringRegistry string
	Fenced         bool
	Replicas       int
	NoMessages     bool
	NoMerging      bool
	Logger         *slog.Logger
}

// Driver keeps mutexes (Exclusive), and nothing else. It is safe for concurrent use. Without Options.Fenced, Raise
// returns errors.ErrUnsupported.
type Driver struct {
	*common
	server *server.Server
	layout layout
}

type common = holds.Driver

// layout is the holds.Layout of plain strings.
type layout struct {
	prefix, spring string
	fenced         bool
	server         *server.Server
}

// New makes a driver over a client that stays the caller's. It does no I/O. If clientErr is not nil, the client cannot
// be used, and every call returns that error.
func New(client wire.Client, clientErr error, opts *Options) *Driver {
	o := cloneOptions(opts)
	return newDriver(server.New(client, serverOptions(o, clientErr)), o)
}

// Open makes a driver that owns the connection which connect opens.
func Open(ctx context.Context, connect server.Connector, opts *Options) (*Driver, error) {
	o := cloneOptions(opts)
	s, err := connect(ctx, serverOptions(o, nil))
	if err != nil {
		return nil, err
	}
	return newDriver(s, o), nil
}

// cloneOptions copies opts, which may be nil, and its strings, whose memory the caller may reuse.
func cloneOptions(opts *Options) *Options {
	o := *cmp.Or(opts, &Options{})
	o.Prefix = strings.Clone(o.Prefix)
	o.SpringRegistry = strings.Clone(o.SpringRegistry)
	return &o
}

func serverOptions(o *Options, clientErr error) server.Options {
	return server.Options{ConfigErr: cmp.Or(clientErr, server.CheckReplicas(o.Replicas)), Prefix: "pawl:", AnyVersion: true,
		Replicas: o.Replicas, NoMerging: o.NoMerging, NoMessages: o.NoMessages, Logger: o.Logger}
}

func newDriver(s *server.Server, o *Options) *Driver {
	d := &Driver{server: s, layout: layout{prefix: o.Prefix, fenced: o.Fenced, server: s}}
	if o.SpringRegistry != "" {
		d.layout.spring = o.Prefix + o.SpringRegistry
		d.layout.prefix = d.layout.spring + ":"
	}
	d.common = holds.New(s, &d.layout)
	return d
}

// Limits is driver.Limiter.
func (d *Driver) Limits() driver.Limits {
	l := d.common.Limits()
	l.NoTokens = !d.layout.fenced
	return l
}

// Close stops what New or Open started. It releases nothing.
func (d *Driver) Close() error {
	d.server.Close()
	return nil
}

// Watch ticks when one of pawl's clients released the name, and about once a second in any case. The channel is closed
// when ctx ends or the driver is closed.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	return d.server.Watch(ctx, wire.Unsharded, d.layout.channels(d.layout.prefix+name)...)
}

func (l *layout) Check(h driver.Hold) error {
	switch {
	case h.Kind != driver.Exclusive:
		return fmt.Errorf("redislock: kind %s in the layout of plain strings: %w", h.Kind, errors.ErrUnsupported)
	case strings.HasPrefix(l.prefix+h.Name, "pawl:"):
		return invalid("keys that begin with pawl: are pawl's own; choose another name or a Prefix")
	case l.server.Sharded() && !server.OneSlot(l.prefix+h.Name):
		return invalid("the keys of %q would be on different nodes of a Redis Cluster, because of its braces", h.Name)
	}
	return driver.CheckName(h.Name)
}

// own is a key beside a lock, in its slot.
func own(what, key string) string {
	if strings.Contains(key, "{") {
		return "pawl:" + what + "::" + key
	}
	return "pawl:" + what + ":{" + key + "}"
}

// keys returns the lock, the key that bars a late request of this hold, and with Fenced the tokens.
func (l *layout) keys(h *driver.Hold) []string {
	key := l.prefix + h.Name
	keys := []string{key, own("gone", key) + ":" + value(h.ID)}
	if l.fenced {
		keys = append(keys, own("token", key))
	}
	return keys
}

// channels returns where a release is published for Spring's waiters, and where pawl's listen: the last one.
func (l *layout) channels(key string) []string {
	if l.spring != "" {
		return []string{l.spring + "-channel", l.spring + "-channel:" + key}
	}
	return []string{"pawl:free:" + key}
}

func (l *layout) TTL(h *driver.Hold) time.Duration { return h.TTL }

func (l *layout) Span(_ *driver.Request, want int) (int, string) {
	if !l.fenced {
		want = 1
	}
	return want, ""
}

func (l *layout) Acquire(r *driver.Request, a holds.Attempt) server.Request {
	args := []string{value(r.ID), millis(r.TTL), strconv.Itoa(a.Span)}
	request := server.Request{Script: acquire, Keys: l.keys(&r.Hold), Args: args}
	if l.fenced {
		request.TokenKey = request.Keys[2]
	}
	return request
}

func (l *layout) Release(e holds.Release) server.Request {
	keys, message := l.keys(&e.Hold), ""
	if e.NotifyHolder {
		message = "-" + e.ID
	}
	args := []string{value(e.ID), number(e.Token), millis(e.Keep), kept(e.ID), millis(e.Bar),
		holds.Channel(e.ID), message}
	return server.Request{Script: release, Keys: keys, Args: append(args, l.channels(keys[0])...),
		Slot: own("gone", keys[0])}
}

func (l *layout) Renew(h *driver.Hold) server.Request {
	return server.Request{Script: renew, Keys: l.keys(h)[:1], Args: []string{value(h.ID), millis(max(h.TTL, 1))}}
}

func (l *layout) Raise(h driver.Hold) (server.Request, error) {
	if !l.fenced {
		return server.Request{}, fmt.Errorf("redislock: tokens without Options.Fenced: %w", errors.ErrUnsupported)
	}
	return server.Request{Script: raise, Keys: slices.Delete(l.keys(&h), 1, 2), Args: []string{value(h.ID)}}, l.Check(h)
}

func (l *layout) Waiting(r *driver.Request) holds.Waiting {
	all := l.channels(l.prefix + r.Name)
	return holds.Waiting{Channels: all[len(all)-1:]}
}

func (l *layout) Holder(r *driver.Request, value, _ string) driver.HeldBy {
	return driver.HeldBy{Hold: driver.Hold{Kind: driver.Exclusive, Name: r.Name, ID: owner(value), Permits: 1}}
}
