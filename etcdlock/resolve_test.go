package etcdlock

import (
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/drivers/multidial"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func byName(addr string) string { return strings.Replace(addr, "127.0.0.1", "localhost", 1) }

func TestOneAddressOfEachIPVersionIsOneHost(t *testing.T) {
	for list, want := range map[string]bool{"127.0.0.1 127.0.0.2": true, "::1 127.0.0.1 ::2": true,
		"127.0.0.1 ::1": false, "127.0.0.1 127.0.0.1": false} {
		var ips []netip.Addr
		for ip := range strings.FieldsSeq(list) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		if got := areSeveralHosts(ips); got != want {
			t.Errorf("%s are several hosts: %v, want %v", list, got, want)
		}
	}
}

func TestDialFallsBackToTheOtherIPVersion(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	ips := []netip.Addr{netip.IPv6Loopback(), netip.MustParseAddr("127.0.0.1")}
	conn, err := multidial.First(t.Context(), &net.Dialer{}, ips, port)
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	l.Close()
	if _, err := multidial.First(t.Context(), &net.Dialer{}, ips, port); err == nil {
		t.Error("no error although no address accepts a connection")
	}
}

// gRPC has one timeout for the lookup and the handshake, so a slow handshake stands for a slow resolver.
func TestSlowConnectionToAName(t *testing.T) {
	t.Parallel()
	p := testkit.StartProxy(t, etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr)
	var connections atomic.Int64
	p.Watch(func(from io.Reader) ([]byte, error) {
		data := make([]byte, 4096)
		n, err := from.Read(data)
		return data[:n], err
	}, func(l *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Down && l.Note == nil {
			l.Note = true
			connections.Add(1)
			time.Sleep(3200 * time.Millisecond)
		}
		return testkit.Pass
	})
	d, err := Open(t.Context(), "etcd://"+byName(p.Addr), nil)
	if err != nil {
		t.Fatal(err)
	}
	d.Close()
	if n := connections.Load(); n != 1 {
		t.Errorf("Open made %d connections, want 1: it has no time for two lookups of 5 s", n)
	}
}
