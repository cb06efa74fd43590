package zklock

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

// lookupTimeout bounds the resolution of a host name. A resolver tries its second server after 5 s.
const lookupTimeout = 15 * time.Second

// host is one server of the URL. Its name may stand for several members of the ensemble, as that of a headless
// Kubernetes service does. Only the library's connecting goroutine uses it.
type host struct {
	addr string   // "name:port"
	ips  []string // of the last successful lookup, sorted
	next int      // counts the addresses that were tried
}

func newHost(addr string) *host { return &host{addr: addr, next: rand.N(1 << 16)} }

type lookupFunc func(ctx context.Context, name string) ([]string, error)

// resolve updates the addresses of h. If the lookup fails, it keeps the known ones, and fails only if there are none.
func (h *host) resolve(ctx context.Context, lookup lookupFunc, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	name, _, _ := net.SplitHostPort(h.addr)
	ips, err := lookup(ctx, name)
	if err == nil {
		h.ips = slices.Sorted(slices.Values(ips))
	}
	if len(h.ips) > 0 {
		return nil
	}
	return err
}

// nextAddress returns the addresses of h in turn. A member without a quorum accepts connections too, so every dial must
// begin with another one.
func (h *host) nextAddress() string {
	_, port, _ := net.SplitHostPort(h.addr)
	h.next++
	return net.JoinHostPort(h.ips[h.next%len(h.ips)], port)
}
