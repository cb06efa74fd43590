package zklock

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// transport makes the connections of the client library, and is the session of a driver from Open. It adds what the
// library lacks: it resolves host names at each dial, abandons a silent server in time to try another, learns the
// negotiated session timeout, and recovers when the ensemble was restored with less data.
type transport struct {
	tls              *tls.Config
	handshakeTimeout time.Duration
	negotiated       atomic.Int64 // the session timeout that was granted last, as a time.Duration
	ctx              context.Context
	cancel           context.CancelFunc

	// Set by Open.
	conn   *zk.Conn
	events <-chan zk.Event

	mu          sync.Mutex
	servers     []string
	next        int
	attempts    int         // since the last handshake
	behindSince time.Time   // when a server with an older zxid was first seen since the last handshake
	current     *serverConn // the latest connection
}

func newTransport(servers []string, config *tls.Config, sessionTimeout time.Duration) *transport {
	t := &transport{tls: config, handshakeTimeout: max(sessionTimeout/6, 500*time.Millisecond),
		servers: slices.Clone(servers)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	rand.Shuffle(len(t.servers), func(i, j int) { t.servers[i], t.servers[j] = t.servers[j], t.servers[i] })
	return t
}

// Init, Len, Next and Connected implement zk.HostProvider.
func (t *transport) Init([]string) error { return nil }

func (t *transport) Len() int { return len(t.servers) }

func (t *transport) Next() (server string, newRound bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	server = t.servers[t.next]
	t.next = (t.next + 1) % len(t.servers)
	t.attempts++
	// The library waits for a second before a new round.
	return server, t.attempts > len(t.servers) && (t.attempts-1)%len(t.servers) == 0
}

func (t *transport) Connected() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attempts, t.behindSince = 0, time.Time{}
}

// Printf implements zk.Logger, at the debug level.
func (t *transport) Printf(format string, args ...any) {
	slog.Debug("zookeeper client", "text", fmt.Sprintf(format, args...))
}

// dial is the library's zk.Dialer.
func (t *transport) dial(_, addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.connect(addr, timeout)
	if err != nil {
		return nil, err
	}
	c := newServerConn(t, addr, conn)
	t.mu.Lock()
	previous := t.current
	t.current = c
	t.mu.Unlock()
	if previous != nil {
		previous.Close() // the library does not close the connection on which it learns that its session has expired
	}
	return c, nil
}

func (t *transport) connect(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	if t.tls != nil {
		return (&tls.Dialer{Config: t.tls}).DialContext(ctx, "tcp", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

func (t *transport) timeout() time.Duration { return time.Duration(t.negotiated.Load()) }

// close ends the connection and its session, and waits for the library's goroutines, the last of which closes events.
func (t *transport) close() {
	if t.conn.State() != zk.StateHasSession {
		t.cancel() // there is no server to notify, so let further dials fail at once
	}
	t.conn.Close()
	t.cancel()
	for range t.events {
	}
}

// ensembleWasRestored is called when a server has refused the handshake of a client that has seen zxid. It reports
// whether servers have been serving with an older zxid for a session timeout, without any accepting the client. A
// lagging follower catches up long before that, so the ensemble has lost data and will go on refusing.
func (t *transport) ensembleWasRestored(addr string, zxid int64) bool {
	status, _ := t.status(addr)
	_, hex, _ := strings.Cut(status, "\nZxid: 0x")
	hex, _, _ = strings.Cut(hex, "\n")
	theirs, err := strconv.ParseInt(hex, 16, 64)
	if err != nil || theirs >= zxid || strings.Contains(status, "Mode: read-only") {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.behindSince.IsZero() {
		t.behindSince = time.Now()
	}
	return time.Since(t.behindSince) >= t.timeout()
}

// status returns a server's response to "srvr", the one command that servers accept by default without a session.
func (t *transport) status(addr string) (string, error) {
	const timeout = 300 * time.Millisecond
	conn, err := t.connect(addr, timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(timeout))
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return "", err
	}
	response, _ := io.ReadAll(io.LimitReader(conn, 4096))
	return string(response), nil
}

// diagnose returns for each server why it grants no session.
func (t *transport) diagnose() error {
	errs := make([]error, len(t.servers))
	task.Each(t.servers, maxInFlight, func(i int, addr string) {
		status, err := t.status(addr)
		switch {
		case err != nil:
		case strings.Contains(status, "Mode: read-only"):
			err = errors.New("the server has lost its quorum and is read-only: locks need the majority")
		case strings.Contains(status, "not currently serving"):
			err = errors.New("the server runs but is not part of a quorum")
		case status == "":
			err = errors.New("the server accepted the connection but did not respond")
		default:
			err = errors.New("the server responds, but granted no session in time")
		}
		errs[i] = fmt.Errorf("%s: %w", addr, err)
	})
	return errors.Join(errs...)
}
