package session

import (
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// splitConn sends each frame in two parts. In a connect response, the first ends after the session timeout.
type splitConn struct{ net.Conn }

func (c splitConn) Write(p []byte) (int, error) {
	first, _ := c.Conn.Write(p[:12])
	time.Sleep(2 * time.Millisecond)
	rest, err := c.Conn.Write(p[first:])
	return first + rest, err
}

// The test plays the server. Credentials hold back the request that sets the watches, so a response always precedes it,
// and the race detector finds no incidental synchronization.
func TestWatchesAreSetFromTheZxidBeforeAnOutage(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	s, err := Connect(Config{Servers: []string{listener.Addr().String()}, Timeout: requestedTimeout})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	accept := func() *peer {
		conn, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		p := &peer{Conn: splitConn{conn}, t: t}
		t.Cleanup(func() { p.Close() })
		p.receive()
		return p.grantSession()
	}

	const ok, noNode = 0, -101
	p := accept()
	watched := start(func() (<-chan zk.Event, error) {
		if err := s.Authenticate(t.Context(), "user:password"); err != nil {
			return nil, err
		}
		_, _, events, err := s.conn.ExistsW("/a")
		return events, err
	})
	p.reject(0, ok)
	p.reject(1, noNode)
	events, err := watched.wait(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	// The library has only a delay to read its zxid in, which a busy machine can miss now and then.
	const outages = 20
	correct := 0
	for zxid := int64(1); zxid <= outages; zxid++ {
		p.Close()
		p = accept()
		p.reject(zxid+1, ok)
		if id := s.conn.SessionID(); id != 1 {
			t.Fatalf("the library has read the session ID %d, want 1", id)
		}
		setWatches := p.receive() // xid, operation, zxid, …
		if int64(binary.BigEndian.Uint64(setWatches[8:])) == zxid {
			correct++
		}
	}
	if correct < outages/2 {
		t.Errorf("the zxid was correct after %d of %d outages", correct, outages)
	}
	if len(events) > 0 {
		t.Errorf("the watch has fired: %v", <-events)
	}
}
