package session

import (
	"context"
	"fmt"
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

	pending chan lookupResult // of the lookup whose result has not been used yet; nil: there is none
}

func newHost(addr string) *host { return &host{addr: addr, next: rand.N(1 << 16)} }

type lookupFunc func(ctx context.Context, name string) ([]string, error)

type lookupResult struct {
	ips []string
	err error
}

// resolve updates the addresses of h. It waits at most for timeout; a slower lookup continues, and a later call uses its
// result. If the lookup fails or is slow, it keeps the known addresses, and fails only if there are none.
func (h *host) resolve(ctx context.Context, lookup lookupFunc, timeout time.Duration) error {
	select {
	case r := <-h.pending: // It may be old, so another lookup follows.
		h.finishLookup(r)
	default:
	}
	if h.pending == nil {
		h.startLookup(ctx, lookup)
	}
	var err error
	select {
	case r := <-h.pending:
		h.finishLookup(r)
		err = r.err
	case <-time.After(timeout):
		err = fmt.Errorf("the lookup of %s has not finished yet", h.addr)
	case <-ctx.Done():
		err = ctx.Err()
	}
	if len(h.ips) > 0 {
		return nil
	}
	return err
}

// startLookup starts a lookup that ends with ctx. Nobody waits for that: Go's resolver notices a cancellation only when
// its current query ends, which takes seconds.
func (h *host) startLookup(ctx context.Context, lookup lookupFunc) {
	name, _, _ := net.SplitHostPort(h.addr)
	result := make(chan lookupResult, 1)
	h.pending = result
	go func() {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		ips, err := lookup(ctx, name)
		result <- lookupResult{ips, err}
	}()
}

func (h *host) finishLookup(r lookupResult) {
	h.pending = nil
	if r.err == nil {
		h.ips = slices.Sorted(slices.Values(r.ips))
	}
}

// nextAddress returns the addresses of h in turn. A member without a quorum accepts connections too, so every dial must
// begin with another one.
func (h *host) nextAddress() string {
	_, port, _ := net.SplitHostPort(h.addr)
	h.next++
	return net.JoinHostPort(h.ips[h.next%len(h.ips)], port)
}
