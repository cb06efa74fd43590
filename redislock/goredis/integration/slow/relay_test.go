package slow_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// bubble runs f in fake time.
func bubble(t *testing.T, f func(*testing.T)) {
	defer runtime.GC() // twice, so that go-redis keeps no timer of this bubble in a sync.Pool
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) })
		f(t)
	})
}

// inFakeTime empties a server, and calls f with a relay.
func inFakeTime(t *testing.T, server *redistest.Server, f func(*testing.T, *relay)) {
	server.Do("FLUSHALL")
	bubble(t, func(t *testing.T) { f(t, &relay{}) })
}

// relay connects clients in fake time to real servers. Fake time does not advance while a server works, so the load of
// the machine does not matter. A server runs each command at once, and the relay delays the response. A subscriber gets
// its messages only with the response to its next command.
type relay struct {
	delay, dials atomic.Int64
	refusing     atomic.Bool            // it closes each new connection at once
	silencing    atomic.Bool            // each new connection is silent
	everywhere   atomic.Bool            // the delays apply to all addresses, despite only
	movedTo      atomic.Pointer[string] // the server of new connections, whatever their address

	// These are set before the first connection, and may be zero.
	meter testkit.Meter // counts each command as a request, and delays it instead of cost
	only  string        // the address to which the delays apply, instead of all

	mu    sync.Mutex
	cost  func(command []byte) time.Duration
	busy  time.Time // the server is busy until then
	links []*link
}

// link is one connection through a relay.
type link struct {
	near   net.Conn
	silent atomic.Bool
}

func (r *relay) dial(_ context.Context, _, addr string) (net.Conn, error) {
	r.dials.Add(1)
	disconnect := func() {}
	if r.meter != nil {
		disconnect = r.meter.Connect()
	}
	client, near := net.Pipe()
	if r.refusing.Load() {
		disconnect()
		near.Close()
		return tcpLike{client}, nil
	}
	addr = *cmp.Or(r.movedTo.Load(), &addr)
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	l := &link{near: near}
	l.silent.Store(r.silencing.Load())
	r.mu.Lock()
	r.links = append(r.links, l)
	r.mu.Unlock()
	go func() {
		defer disconnect()
		defer server.Close()
		r.serve(l, server, addr)
	}()
	return tcpLike{client}, nil
}

// tcpLike is a pipe that fails like a TCP connection once it is closed. The pipe itself would refuse even a deadline,
// with an error that the libraries do not know.
type tcpLike struct{ net.Conn }

func (c tcpLike) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err == io.ErrClosedPipe {
		err = &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}
	return n, err
}

func (c tcpLike) SetDeadline(t time.Time) error      { c.Conn.SetDeadline(t); return nil }
func (c tcpLike) SetReadDeadline(t time.Time) error  { c.Conn.SetReadDeadline(t); return nil }
func (c tcpLike) SetWriteDeadline(t time.Time) error { c.Conn.SetWriteDeadline(t); return nil }

// serve passes on the commands of l until it is closed.
func (r *relay) serve(l *link, server net.Conn, addr string) {
	open, closed := context.WithCancel(context.Background())
	defer closed()
	deliveries := make(chan func(), 2048)
	defer close(deliveries)
	go func() {
		for deliver := range deliveries {
			deliver()
		}
	}()
	commands, replies := bufio.NewReader(l.near), bufio.NewReader(server)
	for command := readRESP(commands); command != nil; command = readRESP(commands) {
		if l.silent.Load() {
			continue
		}
		reply := exchange(server, replies, command)
		at := r.servedAt(addr, command)
		deliveries <- func() {
			if task.Sleep(open, time.Until(at)) {
				l.near.Write(reply)
			}
		}
	}
}

// exchange sends a command, and returns what the server responds.
func exchange(server net.Conn, replies *bufio.Reader, command []byte) (all []byte) {
	name := bytes.SplitN(command, []byte("\r\n"), 4)[2]
	if !bytes.EqualFold(name, []byte("SUBSCRIBE")) {
		server.Write(command)
		return readRESP(replies)
	}
	const end = "end-of-responses" // There is one for each channel, and there may be messages.
	server.Write(append(command, "PING "+end+"\r\n"...))
	for reply := readRESP(replies); reply != nil && !bytes.Contains(reply, []byte(end)); reply = readRESP(replies) {
		all = append(all, reply...)
	}
	return all
}

// servedAt returns when the response to a command arrives.
func (r *relay) servedAt(addr string, command []byte) time.Time {
	r.mu.Lock()
	cost := r.cost
	r.mu.Unlock()
	at := time.Now()
	switch {
	case r.only != "" && addr != r.only && !r.everywhere.Load():
		return at
	case r.meter != nil:
		at = r.meter.Request()
	case cost != nil:
		at = r.occupy(cost(command))
	}
	return at.Add(time.Duration(r.delay.Load()))
}

// setCost sets for how long the server is busy with a command. With nil it takes no time.
func (r *relay) setCost(cost func(command []byte) time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cost = cost
}

// occupy keeps the server busy for d after its present work, and returns when that ends.
func (r *relay) occupy(d time.Duration) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy = time.Now().Add(max(time.Until(r.busy), 0) + d)
	return r.busy
}

// disconnect closes all connections, and each new one at once until end is called.
func (r *relay) disconnect() (end func()) {
	r.refusing.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.links {
		l.near.Close()
	}
	return func() { r.refusing.Store(false) }
}

// disconnectAtEnd disconnects when the test ends, before the clients that exist now are closed. rueidis holds a mutex
// while it waits for a connection to close, and fake time stops while another goroutine waits for a mutex.
func (r *relay) disconnectAtEnd(t *testing.T) { t.Cleanup(func() { r.disconnect() }) }

// forget makes the connections that exist now silent, as a firewall does that has dropped them.
func (r *relay) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.links {
		l.silent.Store(true)
	}
}

// readRESP returns the bytes of one value of RESP2 or RESP3, or nil if it is incomplete.
func readRESP(r *bufio.Reader) []byte {
	value, err := r.ReadBytes('\n')
	if err != nil {
		return nil
	}
	switch n, _ := strconv.Atoi(string(value[1 : len(value)-2])); {
	case (value[0] == '$' || value[0] == '=') && n >= 0:
		text := make([]byte, n+2)
		if _, err := io.ReadFull(r, text); err != nil {
			return nil
		}
		value = append(value, text...)
	case value[0] == '%':
		n *= 2
		fallthrough
	case value[0] == '*' || value[0] == '>' || value[0] == '~':
		for range n {
			element := readRESP(r)
			if element == nil {
				return nil
			}
			value = append(value, element...)
		}
	}
	return value
}
