package slow_test

import (
	"context"
	"crypto/tls"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
)

// way returns a driver with the default options that reaches addr through a relay.
type way func(t *testing.T, r *relay, addr string) *redislock.Driver

func (r *relay) dialForRueidis(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
	return r.dial(ctx, "tcp", addr)
}

func opened(t *testing.T, r *relay, addr string) *redislock.Driver {
	return openURL(t, r, "redis://"+addr)
}

func openedCluster(t *testing.T, r *relay, addr string) *redislock.Driver {
	return openURL(t, r, "redis+cluster://"+addr)
}

// openURL is redislock.Open through a relay.
func openURL(t *testing.T, r *relay, url string) *redislock.Driver {
	target, err := dial.Read(url)
	must(t, "Read", err)
	target.DialWith(r.dialForRueidis)
	d, err := impl.Open(t.Context(), target.Open, impl.Own, nil)
	must(t, "Open", err)
	return d
}

// overRueidis uses a client of the application, with four shared connections as on most machines. It is for a cluster too.
func overRueidis(t *testing.T, r *relay, addr string) *redislock.Driver {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DialCtxFn: r.dialForRueidis,
		PipelineMultiplex: 2, ReadBufferEachConn: 1 << 14, WriteBufferEachConn: 1 << 14})
	must(t, "NewClient", err)
	t.Cleanup(c.Close)
	return redislock.New(c, nil)
}

// overGoRedis has no backoff, which applies only to a handshake. A subscription would hold a mutex meanwhile, and so stop
// fake time.
func overGoRedis(t *testing.T, r *relay, addr string) *redislock.Driver {
	return goredis.New(redisClient(t, redis.Options{Addr: addr, Dialer: r.dial, PoolSize: 20,
		MinRetryBackoff: -1, MaxRetryBackoff: -1}), nil)
}
