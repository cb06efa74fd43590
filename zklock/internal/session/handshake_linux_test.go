package session

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// readHandshake returns the result of waiting for a handshake of addr, in an ensemble of two after some attempts. The
// timeout of a handshake is an hour.
func readHandshake(t *testing.T, addr string, attempts int) (err error) {
	tr := newTransport([]string{addr, "other.invalid:2181"}, nil, 6*time.Hour)
	defer tr.cancel()
	tr.attempts = attempts
	conn, err := tr.dial("tcp", addr, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Returns(t, "the handshake", func() { _, err = conn.Read(make([]byte, 1)) })
	return err
}

// slowServer is a model of a server that takes 2 s for a handshake, and returns status at once.
func slowServer(t *testing.T, status string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for first := true; ; first = false {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if first {
				defer conn.Close()
				time.AfterFunc(2*time.Second, func() { conn.Write([]byte{0}) })
				continue
			}
			io.ReadFull(conn, make([]byte, len("srvr")))
			io.WriteString(conn, status)
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestOnlyAPausedServerIsLeftEarly(t *testing.T) {
	t.Parallel()
	if readHandshake(t, testkit.PausedAddr(t, "127.0.0.1:0"), 1) == nil {
		t.Error("a paused server has responded")
	}
	if err := readHandshake(t, slowServer(t, "Mode: follower"), 1); err != nil {
		t.Errorf("a slow server: %v", err)
	}
	if err := readHandshake(t, slowServer(t, ""), 2*quickCycles+1); err != nil {
		t.Errorf("a slow server without a status, after many cycles: %v", err)
	}
}
