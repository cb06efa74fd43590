package testkit

import (
	"net"
	"syscall"
	"testing"
	"time"
)

// PausedAddr listens on a loopback address, such as "127.0.0.1:0", until the test ends. Like a server that is paused, it
// completes TCP handshakes and never responds.
func PausedAddr(t testing.TB, addr string) string {
	t.Helper()
	return listen(t, addr).Addr().String()
}

// SilentAddr is [PausedAddr] for a host that is down: it ignores TCP handshakes, because its backlog is full.
func SilentAddr(t testing.TB, addr string) string {
	t.Helper()
	l := listen(t, addr)
	raw, err := l.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { syscall.Listen(int(fd), 0) }) // After a failure the backlog does not fill.
	for range 16 {
		conn, err := net.DialTimeout("tcp", l.Addr().String(), 200*time.Millisecond)
		if err != nil {
			return l.Addr().String()
		}
		t.Cleanup(func() { conn.Close() })
	}
	t.Fatal("the backlog does not fill")
	return ""
}

func listen(t testing.TB, addr string) *net.TCPListener {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}
