package session

// Each test here asserts a shortcoming of the client library that this package works around. When one fails after an
// upgrade of the library, check whether the workaround that it names still works, and whether it is still needed.
//
// They observe the library, not a server, so its connections end in a pipe on which the test plays the handshake.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	requestedTimeout = 30 * time.Second
	grantedTimeout   = 9 * time.Second
)

// peer is the server's end of one connection of the library.
type peer struct {
	net.Conn
	t        *testing.T
	lastZxid int64 // of the connect request
}

// connectLibrary returns a connection without workarounds, and a function that waits for its next connect request. It
// must be called in a synctest bubble.
func connectLibrary(t *testing.T) (conn *zk.Conn, accept func() *peer) {
	dials := make(chan net.Conn)
	dial := func(string, string, time.Duration) (net.Conn, error) {
		client, server := net.Pipe()
		select {
		case dials <- server:
			return client, nil
		case <-t.Context().Done():
			return nil, net.ErrClosed
		}
	}
	conn, events, err := zk.Connect([]string{"127.0.0.1:2181"}, requestedTimeout, zk.WithDialer(dial),
		zk.WithHostProvider(newTransport([]string{"127.0.0.1:2181"}, nil, requestedTimeout)),
		zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		for range events {
		}
	})
	return conn, func() *peer {
		p := &peer{Conn: <-dials, t: t}
		t.Cleanup(func() { p.Close() })
		p.lastZxid = int64(binary.BigEndian.Uint64(p.receive()[4:]))
		return p
	}
}

func (p *peer) receive() []byte {
	var length uint32
	binary.Read(p, binary.BigEndian, &length)
	frame := make([]byte, length)
	if _, err := io.ReadFull(p, frame); err != nil || length == 0 {
		p.t.Fatalf("the library has sent no request: %v", err)
	}
	return frame
}

func (p *peer) send(fields ...any) {
	var frame bytes.Buffer
	for _, f := range fields {
		binary.Write(&frame, binary.BigEndian, f)
	}
	p.Write(append(binary.BigEndian.AppendUint32(nil, uint32(frame.Len())), frame.Bytes()...))
}

// grantSession sends the protocol version, the timeout, a session ID and an empty password.
func (p *peer) grantSession() *peer {
	p.send(int32(0), int32(grantedTimeout.Milliseconds()), int64(1), int32(0))
	return p
}

// reject responds to the next request with a zxid and an error code.
func (p *peer) reject(zxid int64, code int32) { p.send(p.receive()[:4], zxid, code) }

// timeUntilClosed discards requests until the library closes the connection.
func (p *peer) timeUntilClosed() time.Duration {
	begun := time.Now()
	io.Copy(io.Discard, p)
	return time.Since(begun)
}

func startGet(conn *zk.Conn) *future[[]byte] {
	return start(func() ([]byte, error) {
		data, _, err := conn.Get("/a")
		return data, err
	})
}

func TestLibraryLacksMethods(t *testing.T) {
	for m := range reflect.TypeFor[*zk.Conn]().Methods() {
		for in := range m.Type.Ins() {
			if in == reflect.TypeFor[context.Context]() {
				t.Errorf("%s takes a context: see call", m.Name)
			}
		}
		for word, workaround := range map[string]string{"Async": "pipeline", "Watch": "watches", "Timeout": "transport.timeout"} {
			if strings.Contains(m.Name, word) {
				t.Errorf("there is a method %s: see %s", m.Name, workaround)
			}
		}
	}
}

func TestLibraryResolvesNamesOnce(t *testing.T) {
	hosts := zk.NewDNSHostProvider()
	if err := hosts.Init([]string{"localhost:2181"}); err != nil {
		t.Fatal(err)
	}
	if server, _ := hosts.Next(); strings.HasPrefix(server, "localhost") {
		t.Errorf("the library dials %s by name: see host.resolve", server)
	}
}

func TestLibraryWaitsTooLongForASilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, accept := connectLibrary(t)
		if waited := accept().timeUntilClosed(); waited <= requestedTimeout {
			t.Errorf("it waits %v for a handshake: see serverConn.SetReadDeadline", waited)
		}
		if waited := accept().grantSession().timeUntilClosed(); waited != grantedTimeout*2/3 {
			t.Errorf("it waits %v for a response: see serverConn.SetReadDeadline", waited)
		}
	})
}

// The locks rely on this too: a write that the library repeated by itself could create a second node.
func TestLibraryRepeatsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, accept := connectLibrary(t)
		p := accept().grantSession()
		created := start(func() (string, error) { return conn.Create("/a", nil, zk.FlagEphemeralSequential, nil) })
		p.receive()
		p.Close()
		const opPing = 11
		if op := binary.BigEndian.Uint32(accept().grantSession().receive()[4:]); op != opPing {
			t.Errorf("VIOLATION: it sends operation %d on the next connection: see Creation", op)
		}
		if _, err := created.wait(t.Context()); !ResponseLost(err) {
			t.Errorf("VIOLATION: a request without a response returns %v: see ResponseLost", err)
		}
	})
}

func TestLibraryForgetsItsZxidOnlyWithItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, accept := connectLibrary(t)
		p := accept().grantSession()
		startGet(conn)
		const zxid, noNode = 77, -101
		p.reject(zxid, noNode)
		for range 20 { // A server with an older zxid closes the connection.
			p.Close()
			p = accept()
			if p.lastZxid != zxid {
				t.Fatalf("it reconnects with the zxid %d: see transport.ensembleWasRestored", p.lastZxid)
			}
		}
		p.Write(sessionExpiredResponse[:])
		if next := accept(); next.lastZxid != 0 {
			t.Errorf("it keeps the zxid %d: see sessionExpiredResponse", next.lastZxid)
		}
	})
}

func TestLibraryLeavesTheConnectionOfAnExpiredSessionOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, accept := connectLibrary(t)
		p := accept()
		p.Write(sessionExpiredResponse[:])
		accept()
		p.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := p.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("reading from it returns %v: see transport.dial", err)
		}
	})
}

func TestLibraryHasNoErrorForRequiredSASL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, accept := connectLibrary(t)
		p := accept().grantSession()
		got := startGet(conn)
		p.reject(0, -124)
		if _, err := got.wait(t.Context()); err == nil || err.Error() != saslRequired {
			t.Errorf("got %v: see saslRequired", err)
		}
	})
}

// A test cannot force this race, so it reads the library's source.
func TestLibrarySetsWatchesWhileItReceives(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/go-zookeeper/zk").Output()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "conn.go"))
	if err != nil {
		t.Fatal(err)
	}
	rest := string(text)
	for _, step := range []string{"c.recvLoop(c.conn)", "c.sendSetWatches()", "RelativeZxid: c.lastZxid,", "c.lastZxid = res.Zxid"} {
		var found bool
		_, rest, found = strings.Cut(rest, step)
		if !found {
			t.Fatalf("%q has moved or is gone: see setWatchesDelay", step)
		}
	}
}
