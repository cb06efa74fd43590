package testkit

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

var (
	replaceResolver sync.Once
	currentLookup   atomic.Pointer[func() []string] // nil while no test uses ResolveWith
)

// ResolveWith makes every name resolve to the IPv4 addresses that lookup returns, without a DNS server. That holds for
// the whole process until the test ends, so the test must not be parallel.
//
// It never restores net.DefaultResolver. That would be a data race with a dial that a library has left running.
func ResolveWith(t testing.TB, lookup func() []string) {
	replaceResolver.Do(func() { net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: dialDNS} })
	previous := currentLookup.Swap(&lookup)
	t.Cleanup(func() { currentLookup.Store(previous) })
}

// dialDNS connects to the lookup of the current test, or else to the DNS server.
func dialDNS(ctx context.Context, network, addr string) (net.Conn, error) {
	lookup := currentLookup.Load()
	if lookup == nil {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	client, server := net.Pipe()
	go respondToQuery(server, *lookup)
	return client, nil
}

// respondToQuery serves one DNS query over a stream (RFC 1035, section 4).
func respondToQuery(conn net.Conn, lookup func() []string) {
	defer conn.Close()
	var length uint16
	binary.Read(conn, binary.BigEndian, &length)
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil || length == 0 {
		return
	}
	const header, typeA = 12, 1
	end := header + slices.Index(query[header:], 0) + 5 // of the question: name, type and class
	var ips []string
	if query[end-3] == typeA {
		ips = lookup()
	}
	response := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, byte(len(ips)), 0, 0, 0, 0}, query[header:end]...)
	for _, ip := range ips {
		response = append(response, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
		response = append(response, netip.MustParseAddr(ip).AsSlice()...)
	}
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}
