package session

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
)

// listenOn listens on one port at all of ips, and returns the server's address under a name that only a test resolves.
func listenOn(t *testing.T, ips ...string) string {
	port := "0"
	for _, ip := range ips {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		_, port, _ = net.SplitHostPort(l.Addr().String())
	}
	return net.JoinHostPort("ensemble.invalid", port)
}

// dialNext connects as the library does. It returns the IP address, and whether the library would first have waited.
func dialNext(t *testing.T, tr *transport, timeout time.Duration) (ip string, newCycle bool) {
	t.Helper()
	server, newCycle := tr.Next()
	conn, err := tr.dial("tcp", server, timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ip, _, _ = net.SplitHostPort(conn.RemoteAddr().String())
	return ip, newCycle
}

// A member without a quorum accepts connections, so it must not get all of them.
func TestEveryAddressOfANameIsTried(t *testing.T) {
	tr := newTransport([]string{listenOn(t, "127.0.0.1", "127.0.0.2", "127.0.0.3")}, nil, time.Minute)
	defer tr.cancel()
	tr.lookup = func(context.Context, string) ([]string, error) {
		return []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"}, nil // The last one refuses.
	}
	reached := map[string]bool{}
	for range 3 {
		ip, newCycle := dialNext(t, tr, time.Minute)
		if reached[ip] || newCycle {
			t.Fatalf("after %v: got %s, new cycle: %v; want another address at once", reached, ip, newCycle)
		}
		reached[ip] = true
	}
}

func TestSlowOrFailingResolver(t *testing.T) {
	const dialTimeout = time.Second // the library's
	tr := newTransport([]string{listenOn(t, "127.0.0.1")}, nil, time.Minute)
	defer tr.cancel()
	tr.lookup = func(ctx context.Context, _ string) ([]string, error) {
		if !task.Sleep(ctx, dialTimeout+100*time.Millisecond) {
			return nil, ctx.Err()
		}
		return []string{"127.0.0.1"}, nil
	}
	dialNext(t, tr, dialTimeout)

	tr.Connected()
	tr.lookup = func(context.Context, string) ([]string, error) { return nil, errors.New("server misbehaving") }
	dialNext(t, tr, dialTimeout)

	tr.Connected()
	tr.lookup = func(ctx context.Context, _ string) ([]string, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	start := time.Now()
	dialNext(t, tr, dialTimeout)
	if waited := time.Since(start); waited >= lookupTimeout {
		t.Errorf("a client with a session and a known address waits %v for the resolver", waited)
	}
}

// One goroutine connects, so a lookup that it waits for keeps it from the other servers.
func TestSlowLookupDoesNotDelayOtherServers(t *testing.T) {
	t.Parallel()
	slow := listenOn(t, "127.0.0.1")
	tr := newTransport([]string{slow, "other.invalid:2181"}, nil, time.Minute)
	defer tr.cancel()
	respond := make(chan struct{})
	var lookups atomic.Int64
	tr.lookup = func(ctx context.Context, _ string) ([]string, error) {
		if lookups.Add(1) > 1 {
			return nil, errors.New("server misbehaving")
		}
		select {
		case <-respond:
			return []string{"127.0.0.1"}, nil
		case <-ctx.Done():
			t.Error("the lookup was waited for until its timeout, or abandoned")
			return nil, ctx.Err()
		}
	}
	for range 3 { // in later cycles too
		tr.Next()
		tr.Next()
		_, err := tr.dial("tcp", slow, 10*time.Millisecond)
		if err == nil || t.Failed() {
			t.Fatalf("a dial without an address: %v", err)
		}
	}
	close(respond)
	conn, err := tr.dial("tcp", slow, time.Minute)
	if err != nil {
		t.Fatalf("the late response was not used: %v", err)
	}
	conn.Close()
}

// The diagnosis has too little time for a slow resolver.
func TestDiagnosisNeedsNoLookup(t *testing.T) {
	t.Parallel()
	// The system's resolver rejects this name without a query.
	server := strings.Replace(listenOn(t, "127.0.0.1"), ".", "..", 1)
	tr := newTransport([]string{server}, nil, time.Minute)
	defer tr.cancel()
	tr.lookup = func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
	dialNext(t, tr, time.Minute)
	err := tr.diagnose()
	if strings.Contains(err.Error(), "lookup") {
		t.Errorf("got %v, want the state of the server", err)
	}
}

// The member behind another address may be starting.
func TestNameIsDeniedOnlyIfEachAddressHasABadCertificate(t *testing.T) {
	member := strings.Replace(listenOn(t, "127.0.0.1"), "ensemble.invalid", "127.0.0.1", 1)
	_, port, _ := net.SplitHostPort(certtest.NewAuthority(t).Relay(member, "ensemble.invalid", time.Hour))
	server := net.JoinHostPort("ensemble.invalid", port)

	for _, ips := range [][]string{{"127.0.0.1"}, {"127.0.0.1", "127.0.0.2"}} {
		for first := range ips {
			tr := newTransport([]string{server}, func() *tls.Config { return new(tls.Config) }, time.Minute)
			defer tr.cancel()
			tr.lookup = func(context.Context, string) ([]string, error) { return ips, nil }
			tr.hosts[server].next = first

			tr.dial("tcp", server, time.Minute)
			if err := tr.diagnose(); errors.Is(err, driver.ErrDenied) != (len(ips) == 1) {
				t.Errorf("with the addresses %v: %v", ips, err)
			}
		}
	}
}
