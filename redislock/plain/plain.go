// Package plain keeps mutexes in the layout "one plain string key, set if absent, with an expiry", which it shares with
// redis-py, redsync, bsm/redislock (one key), node-redlock (one resource), redis-semaphore's mutex, Spring's
// RedisLockRegistry, ShedLock and the like: whoever computes the same key on the same server is excluded.
// docs/operations/sharing-locks.md says what each of them shares.
//
// Nobody queues in this layout, and hardly anybody but pawl publishes a release. pawl's waiters are notified by pawl's
// holders, and poll every 10 to 250 ms for the others'.
//
// Some clients (ShedLock unless told otherwise) delete or overwrite a lock that they lost long ago; the holder is
// notified at its next renewal. A key without expiry counts as held.
package plain

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock/internal/dial"
	impl "github.com/pawl-lock/pawl/redislock/internal/plain"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// Options change how a [Driver] uses Redis. The zero value, like nil, is the default. goredis.PlainOptions is the same
// type.
type Options = struct {
	// Prefix is put before every name, such as "mutex:" for redis-semaphore, or "job-lock:default:" for ShedLock. The
	// default is none: the name is the key. Clients exclude each other only if they compute the same key. Every string
	// key that begins with the prefix counts as a lock, so a force-release can delete the application's data if that has
	// a TTL.
	Prefix string

	// SpringRegistry is the registry key of a Spring RedisLockRegistry (without Prefix, if that is set too). It is put
	// before every name with a colon, and each release is published for Spring's waiters, in the way of all its versions.
	SpringRegistry string

	// Fenced gives each hold a token, counted in a key beside the lock. Only pawl's clients count there: a hold of any
	// other client has no number, so a token says nothing about the holds of others. It is for names whose holders are
	// all pawl's, or whose resource takes requests with a token only. All of pawl's clients of a name must agree on it.
	// By default tokens are 0.
	Fenced bool

	// Replicas is how many replicas must confirm a hold, as in redislock.Options. By default one does while the primary
	// has any online, and with -1 none does.
	Replicas int

	// NoMessages says that the server, or a proxy in between, has no SUBSCRIBE and PUBLISH, so that waiters only poll.
	// It is as in redislock.Options.
	NoMessages bool

	// NoMerging keeps every script to one name, for a proxy that routes keys by other rules than their hash. It is as
	// in redislock.Options.
	NoMerging bool

	// Logger gets one warning when the server allows no messages. Default slog.Default().
	Logger *slog.Logger
}

// Driver keeps mutexes, and nothing else. It is safe for concurrent use. Without Options.Fenced, Raise returns
// [errors.ErrUnsupported]. goredis.PlainDriver is the same type.
//
// It is an alias of [impl.Driver], and has these methods:
//
//	Enter(ctx, request) (driver.Place, error)          driver.Driver
//	Renew(ctx, holds) []error                          driver.Driver
//	Release(ctx, hold, end) error                      driver.Driver
//	Close() error                                      driver.Driver; it releases no hold
//	Inspect(ctx, name) (driver.Record, error)          driver.Inspector
//	List(ctx, prefix) iter.Seq2[driver.Record, error]  driver.Inspector
//	Watch(ctx, name) (<-chan struct{}, error)          driver.Watcher
//	Attach(ctx, request) (driver.Grant, error)         driver.Attacher
//	Raise(ctx, hold, token) error                      driver.Raiser
//	Limits() driver.Limits                             driver.Limiter
//	Examine(ctx, ttl) []driver.Finding                 driver.Examiner
//	Incarnation(ctx) (id, age, error)                  driver.Incarnated
//	Survey(ctx) (driver.Survey, error)                 driver.Surveyed
//	Deaf() error                                       why waiters are not notified through pub/sub, or nil
//	Migrate(ctx, dryRun, report) error                 for pawl migrate only
type Driver = impl.Driver

// New makes a driver over a client, which stays the caller's: Close leaves it as it is. It does no I/O.
func New(client rueidis.Client, opts *Options) *Driver {
	if client == nil {
		return impl.New(nil, server.Invalid("the client is nil"), opts)
	}
	return impl.New(dial.Over(client), nil, opts)
}

// Open connects to a server and makes a driver that owns the connection. It takes the URLs of redislock.Open, which may
// say layout=plain.
func Open(ctx context.Context, rawURL string, opts *Options) (*Driver, error) {
	t, err := dial.Read(rawURL)
	if err != nil {
		return nil, err
	}
	if t.Layout != "" && t.Layout != "plain" {
		return nil, server.Invalid("the URL names another layout than plain, which package redislock opens")
	}
	o := *cmp.Or(opts, &Options{})
	o.Replicas = t.ReplicasWith(o.Replicas)
	return impl.Open(ctx, t.Open, &o)
}
