package zklock

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// transport makes the connections that the client library talks over. It mends what the library leaves open: the names
// of servers are resolved at each dial instead of once, and a server that does not answer is given up in time for
// another one. It also learns the session timeout that the servers grant, which the library tells nobody.
type transport struct {
	tls       *tls.Config
	handshake time.Duration // how long a server may take to answer the first words
	timeout   atomic.Int64  // of the session, as granted last: a time.Duration
	life      context.Context
	end       context.CancelFunc

	mu      sync.Mutex
	servers []string
	next    int
	tried   int // since the last success
}

func newTransport(servers []string, config *tls.Config, session time.Duration) *transport {
	t := &transport{tls: config, handshake: max(session/6, 500*time.Millisecond)}
	t.life, t.end = context.WithCancel(context.Background())
	t.servers = append(t.servers, servers...)
	rand.Shuffle(len(t.servers), func(i, j int) { t.servers[i], t.servers[j] = t.servers[j], t.servers[i] })
	return t
}

// Init, Len, Next and Connected make it a zk.HostProvider.
func (t *transport) Init([]string) error { return nil }

func (t *transport) Len() int { return len(t.servers) }

func (t *transport) Next() (server string, newRound bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	server = t.servers[t.next]
	t.next = (t.next + 1) % len(t.servers)
	t.tried++
	// The library waits for a second before a new round.
	return server, t.tried > len(t.servers) && (t.tried-1)%len(t.servers) == 0
}

func (t *transport) Connected() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tried = 0
}

// Printf makes it a zk.Logger. What the library has to say is for those who look for it.
func (t *transport) Printf(format string, args ...any) {
	slog.Debug("zookeeper client", "text", fmt.Sprintf(format, args...))
}

// dial is the library's Dialer.
func (t *transport) dial(_, addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.connect(addr, timeout)
	if err != nil {
		return nil, err
	}
	conn.SetReadDeadline(time.Now().Add(t.handshake))
	stop := context.AfterFunc(t.life, func() { conn.Close() })
	return &serverConn{Conn: conn, in: bufio.NewReader(conn), t: t, stop: stop, again: t.sessionTimeout() > 0}, nil
}

func (t *transport) connect(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.life, timeout)
	defer cancel()
	if t.tls != nil {
		return (&tls.Dialer{Config: t.tls}).DialContext(ctx, "tcp", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

func (t *transport) sessionTimeout() time.Duration { return time.Duration(t.timeout.Load()) }

// close ends the connection and its session, and waits for the library's goroutines: events is closed by the last one.
func (t *transport) close(conn *zk.Conn, events <-chan zk.Event) {
	if conn.State() != zk.StateHasSession {
		t.end() // there is nobody to say goodbye to, and dials fail from now on
	}
	conn.Close()
	t.end()
	for range events {
	}
}

// troubles asks each server what is wrong with it.
func (t *transport) troubles() error {
	errs := make([]error, len(t.servers))
	task.Each(t.servers, atOnce, func(i int, addr string) { errs[i] = fmt.Errorf("%s: %w", addr, t.trouble(addr)) })
	return errors.Join(errs...)
}

// trouble talks to a server without a session, by the one command that all of them answer.
func (t *transport) trouble(server string) error {
	const patience = 300 * time.Millisecond
	conn, err := t.connect(server, patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return err
	}
	answer, _ := io.ReadAll(io.LimitReader(conn, 4096))
	switch text := string(answer); {
	case strings.Contains(text, "Mode: read-only"):
		return errors.New("the server has lost its quorum and is read-only: locks need the majority")
	case strings.Contains(text, "not currently serving"):
		return errors.New("the server runs but is not part of a quorum")
	case text == "":
		return errors.New("the server took the connection but did not answer")
	}
	return errors.New("the server answers, but gave no session in time")
}

// serverConn is one connection to a server.
type serverConn struct {
	net.Conn
	in    *bufio.Reader // the library reads the length and the body of each reply apart
	t     *transport
	stop  func() bool // of what closes it when the transport ends
	words []byte      // what the server said first, until the session timeout is known
	again bool        // the library had a connection before, and sets its watches anew

	mu    sync.Mutex
	limit time.Duration // how long the server may be silent when an answer is due; 0: it has not granted a session yet
	due   bool          // something was sent, and nothing has come since
}

// SetReadDeadline does nothing: the deadlines are ours. The library would wait for several session timeouts for a
// server's first bytes, and later for two thirds of one, by which time all trust is over and no other server can be
// asked.
func (c *serverConn) SetReadDeadline(time.Time) error { return nil }

func (c *serverConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

func (c *serverConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.limit > 0 && !c.due {
		c.due = true
		c.Conn.SetReadDeadline(time.Now().Add(c.limit))
	}
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// rewatchPause is far longer than the library needs to ask for its watches on a new connection.
const rewatchPause = 10 * time.Millisecond

func (c *serverConn) Read(p []byte) (int, error) {
	if c.limit > 0 && c.again {
		// To set its watches again the library says what it has seen last, which it reads without a lock while answers
		// change it. So no answer comes before that; else a change during the outage could be missed.
		time.Sleep(rewatchPause)
		c.again = false
	}
	n, err := c.in.Read(p)
	if n == 0 {
		return n, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limit == 0 {
		c.greet(p[:n])
	}
	c.due = false
	if c.limit > 0 {
		c.Conn.SetReadDeadline(time.Time{})
	}
	return n, err
}

// greet reads the session timeout in a server's first words: their length, a version, and the timeout in milliseconds.
func (c *serverConn) greet(words []byte) {
	c.words = append(c.words, words...)
	if len(c.words) < 12 {
		return
	}
	timeout := time.Duration(binary.BigEndian.Uint32(c.words[8:])) * time.Millisecond
	if timeout == 0 { // the session is over: the library connects anew, and need not wait before that
		c.t.Connected()
		return
	}
	c.t.timeout.Store(int64(timeout))
	c.limit = max(timeout/4, min(timeout/2, 1500*time.Millisecond))
	c.words = nil
}
