package zklock

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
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
func dialNext(t *testing.T, tr *transport, timeout time.Duration) (ip string, newRound bool) {
	t.Helper()
	server, newRound := tr.Next()
	conn, err := tr.dial("tcp", server, timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ip, _, _ = net.SplitHostPort(conn.RemoteAddr().String())
	return ip, newRound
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
		ip, newRound := dialNext(t, tr, time.Minute)
		if reached[ip] || newRound {
			t.Fatalf("after %v: got %s, new round: %v; want another address at once", reached, ip, newRound)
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
	tr.lookup = func(ctx context.Context, _ string) ([]string, error) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) > dialTimeout {
			t.Errorf("a client with a session and a known address waits %v for the resolver", time.Until(deadline))
		}
		return nil, errors.New("server misbehaving")
	}
	dialNext(t, tr, dialTimeout)
}
