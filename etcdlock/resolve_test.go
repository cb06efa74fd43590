package etcdlock

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/testkit"
)

func byName(addr string) string { return strings.Replace(addr, "127.0.0.1", "localhost", 1) }

// It is not parallel, because it replaces lookupIP.
func TestOneNameWithSeveralAddresses(t *testing.T) {
	addr := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	original := lookupIP
	defer func() { lookupIP = original }()
	for _, c := range []struct {
		hosts, ips string
		warns      bool
	}{
		{byName(addr), "127.0.0.1 127.0.0.2", true},
		{byName(addr), "127.0.0.1 ::1", false},
		{byName(addr), "127.0.0.1 127.0.0.1", false},
		{byName(addr) + "," + addr, "127.0.0.1 127.0.0.2", false},
	} {
		lookupIP = func(context.Context, string) (ips []net.IPAddr, _ error) {
			for _, ip := range strings.Fields(c.ips) {
				ips = append(ips, net.IPAddr{IP: net.ParseIP(ip)})
			}
			return ips, nil
		}
		var log strings.Builder
		d, err := Open(t.Context(), "etcd://"+c.hosts, &Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		found := slices.ContainsFunc(d.Examine(t.Context(), time.Minute), func(f driver.Finding) bool {
			return f.Check == "endpoints" && f.Level == driver.Warning
		})
		d.Close()
		if found != c.warns || strings.Contains(log.String(), "list the members") != c.warns {
			t.Errorf("%s at %s: Examine warns: %v; the log has %q", c.hosts, c.ips, found, &log)
		}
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
