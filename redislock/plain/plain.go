// Package plain keeps mutexes in the layout "one plain string key, set if absent, with an expiry", which it shares with
// redis-py, redsync, bsm/redislock (one key), node-redlock (one resource), redis-semaphore's mutex, Spring's
// RedisLockRegistry, ShedLock and the like: whoever computes the same key on the same server is excluded.
// docs/redis-string.md says what each of them shares.
//
// Nobody queues in this layout, and hardly anybody but pawl tells of a release. pawl's waiters are told by pawl's
// holders, and look every 10 to 250 ms for the others'.
//
// Some clients (ShedLock unless told otherwise) delete or overwrite a lock that they lost long ago; the holder is told
// at its next renewal. A key without expiry counts as held.
package plain

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/board"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

//go:embed lua/*.lua
var files embed.FS

var (
	take  = server.Load(files, "take")
	end   = server.Load(files, "end")
	renew = server.Load(files, "renew")
	raise = server.Load(files, "raise")
	show  = server.Load(files, "show")
)

var invalid, millis, number = server.Invalid, server.Millis, server.Number

// Options change how a Driver uses its store. The zero value, like nil, is the default.
type Options struct {
	// Prefix is put before every name, such as "mutex:" for redis-semaphore, or "job-lock:default:" for ShedLock. The
	// default is none: the name is the key.
	Prefix string

	// SpringRegistry is the registry key of a Spring RedisLockRegistry (without Prefix, if that is set too). It is put
	// before every name with a colon, and each release is told to Spring's waiters, in the way of all its versions.
	SpringRegistry string

	// Fenced gives each hold a token, counted in a key beside the lock. Only pawl's clients count there: a hold of any
	// other client has no number, so a token says nothing about the holds of others. It is for names whose holders are
	// all pawl's, or whose resource takes requests with a token only. All of pawl's clients of a name must agree on it.
	// By default tokens are 0.
	Fenced bool

	// Logger is told once when the server allows no messages. Default slog.Default().
	Logger *slog.Logger
}

// Driver keeps mutexes (Exclusive), and nothing else. It is safe for concurrent use.
type Driver struct {
	s      *server.Server
	board  *board.Board
	prefix string
	spring string
	fenced bool
	once   sync.Once
}

var (
	_ driver.Driver     = (*Driver)(nil)
	_ driver.Inspector  = (*Driver)(nil)
	_ driver.Watcher    = (*Driver)(nil)
	_ driver.Attacher   = (*Driver)(nil)
	_ driver.Raiser     = (*Driver)(nil)
	_ driver.Incarnated = (*Driver)(nil)
	_ driver.Surveyed   = (*Driver)(nil)
)

// New makes a driver over a client, which stays the caller's: Close leaves it as it is. It does no I/O.
func New(client rueidis.Client, opts *Options) *Driver {
	if client == nil {
		return Over(nil, invalid("the client is nil"), opts)
	}
	return Over(dial.Over(client), nil, opts)
}

// Open connects to a server and makes a driver that owns the connection. It takes the URLs of redislock.Open, which may
// say layout=plain.
func Open(ctx context.Context, rawURL string, opts *Options) (*Driver, error) {
	t, err := dial.Read(rawURL)
	if err != nil {
		return nil, err
	}
	if t.Layout != "" && t.Layout != "plain" {
		return nil, invalid("the URL names another layout than plain, which package redislock opens")
	}
	client, err := t.Open(ctx)
	if err != nil {
		return nil, err
	}
	return build(client, nil, true, opts), nil
}

// Over is New for another library than rueidis; bad, if not nil, is what is wrong with the client. It is for modules of
// this tree, such as goredis, since the interface is internal.
func Over(client wire.Client, bad error, opts *Options) *Driver {
	return build(client, bad, false, opts)
}

func build(client wire.Client, bad error, own bool, opts *Options) *Driver {
	d := &Driver{}
	o := server.Options{Bad: bad, Own: own}
	if opts != nil {
		d.prefix, d.fenced, o.Logger = opts.Prefix, opts.Fenced, opts.Logger
		if opts.SpringRegistry != "" {
			d.spring = opts.Prefix + opts.SpringRegistry
			d.prefix = d.spring + ":"
		}
	}
	d.s = server.New(client, o)
	d.board = board.New(d.s, d.Renew)
	return d
}

// Close stops what New or Open started. It releases nothing.
func (d *Driver) Close() error {
	d.once.Do(d.s.Close)
	return nil
}

// Deaf says why pawl's waiters are not told of releases by messages; nil: they are.
func (d *Driver) Deaf() error { return d.s.Deaf() }

func (d *Driver) check(h driver.Hold) error {
	switch {
	case d.s.Life.Bad != nil:
		return d.s.Life.Bad
	case h.Kind != driver.Exclusive:
		return fmt.Errorf("redislock: kind %s in the layout of plain strings: %w", h.Kind, errors.ErrUnsupported)
	case strings.HasPrefix(d.prefix+h.Name, "pawl:"):
		return invalid("keys that begin with pawl: are pawl's own; choose another name or a Prefix")
	case d.s.Cluster && !server.OneSlot(d.prefix+h.Name):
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

// keys are the lock, the mark that refuses a late request of this hold, and with Fenced the tokens.
func (d *Driver) keys(h *driver.Hold) []string {
	key := d.prefix + h.Name
	keys := []string{key, own("gone", key) + ":" + value(h.ID)}
	if d.fenced {
		keys = append(keys, own("token", key))
	}
	return keys
}

// channels are where a release is told to Spring's waiters, and where pawl's listen: the last one.
func (d *Driver) channels(key string) []string {
	if d.spring != "" {
		return []string{d.spring + "-channel", d.spring + "-channel:" + key}
	}
	return []string{"pawl:free:" + key}
}

// release ends a hold, and refuses requests for it that come later for as long as refuse.
func (d *Driver) release(ctx context.Context, h driver.Hold, keep, refuse time.Duration, robbed bool) (bool, error) {
	keys, news := d.keys(&h), ""
	if robbed {
		news = "-" + h.ID
	}
	args := []string{value(h.ID), number(h.Token), millis(keep), kept(h.ID), millis(refuse),
		board.Channels + board.Client(h.ID), news}
	a, err := d.s.Do(ctx, server.Request{Limit: max(h.TTL, time.Second), Script: end, Keys: keys,
		Args: append(args, d.channels(keys[0])...)})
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
	refuse := time.Duration(0)
	if !known && h.Token == 0 || mine.Twice {
		refuse = h.TTL + server.Late // its request may still be on the way
	}
	there, err := d.release(ctx, h, end.Keep, refuse, !known)
	if err == nil && !there {
		err = driver.ErrNotHeld
	}
	return err
}

// Renew extends holds, many with one request. Whose key is gone, or has another's value, has lost it.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	return d.board.Renew(ctx, hs, renew, 0, func(h *driver.Hold) (keys, args []string, err error) {
		return []string{d.prefix + h.Name}, []string{value(h.ID), millis(max(h.TTL, 1))}, d.check(*h)
	})
}

// Attach takes over a hold that another process got.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if err := d.check(r.Hold); err != nil {
		return driver.Grant{}, err
	}
	return d.board.Attach(ctx, &r)
}

// Raise lets later tokens begin above token. Without Fenced there are none: errors.ErrUnsupported.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	if err := d.check(h); err != nil {
		return err
	}
	if !d.fenced {
		return fmt.Errorf("redislock: tokens without Options.Fenced: %w", errors.ErrUnsupported)
	}
	keys := d.keys(&h)
	return d.board.Raise(ctx, h.TTL, token, raise, []string{keys[0], keys[2]}, value(h.ID))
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
	return d.s.Examine(ctx, 0)
}
