package location

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// dialTimeout allows for one lost packet, and leaves a request time for the next address.
const dialTimeout = 1500 * time.Millisecond

// limitDials bounds the TCP handshake with each address, if there are several. Without connect_timeout, pgx would spend
// all of a request's time on a first address that is silent.
func limitDials(c *pgconn.Config) {
	if c.ConnectTimeout != 0 {
		return
	}
	var several atomic.Bool
	several.Store(slices.ContainsFunc(c.Fallbacks, func(f *pgconn.FallbackConfig) bool {
		return f.Host != c.Host || f.Port != c.Port
	}))
	lookup, dial := c.LookupFunc, c.DialFunc
	c.LookupFunc = func(ctx context.Context, host string) ([]string, error) {
		addresses, err := lookup(ctx, host)
		several.CompareAndSwap(false, len(addresses) > 1)
		return addresses, err
	}
	c.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !several.Load() {
			return dial(ctx, network, address)
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return dial(ctx, network, address)
	}
}
