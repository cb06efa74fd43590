package etcdlock

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"
)

// lookupIP is replaced by tests.
var lookupIP = net.DefaultResolver.LookupIPAddr

// hostOf returns the host of an endpoint, or "" if it has no port.
func hostOf(endpoint string) string {
	_, addr, ok := strings.Cut(endpoint, "://")
	if !ok {
		addr = endpoint
	}
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// hasName reports whether an endpoint needs a lookup.
func hasName(endpoint string) bool {
	host := hostOf(endpoint)
	return host != "" && net.ParseIP(host) == nil
}

// connectTimeout returns the timeout of one attempt to connect: lookup, TCP, TLS and HTTP/2. It is short, so that a member
// that comes back is used again soon, and below openTimeout, so that Open can report the cause.
func connectTimeout(endpoints []string) time.Duration {
	const handshake = 3 * time.Second
	if slices.ContainsFunc(endpoints, hasName) {
		return handshake + 5*time.Second // A resolver tries its second server after 5 s.
	}
	return handshake
}

// nameWithSeveralAddresses returns the name of the client's only endpoint if it has several addresses of one IP version.
// The client library keeps one connection for each endpoint, also to a member without a leader. It returns "" if the
// lookup fails or takes more than a second.
func (d *Driver) nameWithSeveralAddresses(ctx context.Context) string {
	endpoints := d.client.Endpoints()
	if len(endpoints) != 1 || !hasName(endpoints[0]) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	name := hostOf(endpoints[0])
	addrs, _ := lookupIP(ctx, name)
	for _, a := range addrs {
		for _, b := range addrs {
			if !a.IP.Equal(b.IP) && (a.IP.To4() == nil) == (b.IP.To4() == nil) {
				return name
			}
		}
	}
	return ""
}

const (
	addressesWarning = "the only endpoint has several addresses, and the client uses one of them: " +
		"if that member is cut off from the others, all leases end although the cluster has a quorum"
	addressesRemedy = "list the members one by one, unless the addresses are those of a load balancer"
)

func (d *Driver) warnAboutAddresses(ctx context.Context) {
	if name := d.nameWithSeveralAddresses(ctx); name != "" {
		cmp.Or(d.opts.Logger, slog.Default()).Warn("etcdlock: "+addressesWarning+": "+addressesRemedy, "host", name)
	}
}
