// Package plain keeps mutexes in the layout "one plain string key, set if absent, with an expiry", which it shares with
// redis-py, redsync, bsm/redislock (one key), node-redlock (one resource), redis-semaphore's mutex, Spring's
// RedisLockRegistry, ShedLock and the like: whoever computes the same key on the same server is excluded.
// docs/redis.md says what each of them shares.
//
// Nobody queues in this layout, and hardly anybody but pawl publishes a release. pawl's waiters are notified by pawl's
// holders, and poll every 10 to 250 ms for the others'.
//
// Some clients (ShedLock unless told otherwise) delete or overwrite a lock that they lost long ago; the holder is
// notified at its next renewal. A key without expiry counts as held.
package plain

import (
	"context"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock/internal/dial"
	impl "github.com/pawl-lock/pawl/redislock/internal/plain"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Options change how a [Driver] uses Redis. The zero value, like nil, is the default. goredis.PlainOptions is the same
// type.
//
//	Prefix          string        is put before every name; by default the name is the key
//	SpringRegistry  string        is the registry key of a Spring RedisLockRegistry
//	Fenced          bool          gives each hold a token, which only pawl's clients count; by default tokens are 0
//	NoMessages      bool          is as in redislock.Options
//	NoMerging       bool          is as in redislock.Options
//	Logger          *slog.Logger  gets the driver's warnings; the default is slog.Default()
//
// All of pawl's clients of a name must agree on Fenced. [impl.Options] describes each field in full.
type Options = impl.Options

// Driver keeps mutexes, and nothing else. It is safe for concurrent use, and has the methods of redislock.Driver except
// Resize. Without Options.Fenced, Raise returns [errors.ErrUnsupported]. goredis.PlainDriver is the same type.
//
// [impl.Driver] describes its methods.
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
	return impl.Open(ctx, t.Open, opts)
}

// Over is [New] for another library than rueidis; bad, if not nil, is what is wrong with the client. It is for modules
// of this tree, since the interface is internal.
func Over(client wire.Client, bad error, opts *Options) *Driver { return impl.New(client, bad, opts) }
