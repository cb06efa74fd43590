package testkit

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
)

// ResolveWith makes every name resolve to the IPv4 addresses that lookup returns, without a DNS server. It replaces
// net.DefaultResolver, so the test must not be parallel.
func ResolveWith(t testing.TB, lookup func() []string) {
	original := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = original })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go respondToQuery(server, lookup)
		return client, nil
	}}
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
