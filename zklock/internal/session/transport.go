package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// transport makes the connections of the client library for a session from Connect. It adds what the library
// lacks: it resolves host names at each dial, leaves a silent server in time to try another, learns the
// negotiated session timeout, and recovers when the ensemble was restored with less data.
type transport struct {
	tls              func() *tls.Config
	handshakeTimeout time.Duration
	lookup           lookupFunc
	hosts            map[string]*host // by the addresses in servers
	negotiated       atomic.Int64     // the session timeout that was granted last, as a time.Duration
	ctx              context.Context
	cancel           context.CancelFunc

	// Set by Connect.
	conn   *zk.Conn
	events <-chan zk.Event

	mu          sync.Mutex
	servers     []string
	next        int
	attempts    int         // since the last handshake
	behindSince time.Time   // when a server with an older zxid was first seen since the last handshake
	current     *serverConn // the latest connection

	dialed map[string]dialResult // by server: its latest dial
}

// dialResult is how the dial of a server has ended.
type dialResult struct {
	addr string // the last address that it tried
	err  error  // nil if it has connected; a certificate error only if each address had one
}

func newTransport(servers []string, config func() *tls.Config, sessionTimeout time.Duration) *transport {
	t := &transport{tls: config, handshakeTimeout: max(sessionTimeout/6, 500*time.Millisecond),
		lookup: net.DefaultResolver.LookupHost, hosts: map[string]*host{}, servers: slices.Clone(servers),
		dialed: map[string]dialResult{}}
	for _, addr := range servers {
		t.hosts[addr] = newHost(addr)
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	rand.Shuffle(len(t.servers), func(i, j int) { t.servers[i], t.servers[j] = t.servers[j], t.servers[i] })
	return t
}

// Init, Len, Next and Connected implement zk.HostProvider.
func (t *transport) Init([]string) error { return nil }

func (t *transport) Len() int { return len(t.servers) }

func (t *transport) Next() (server string, newCycle bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	server = t.servers[t.next]
	t.next = (t.next + 1) % len(t.servers)
	t.attempts++
	// The library waits for a second before a new cycle.
	cycle := t.cycleLength()
	return server, t.attempts > cycle && (t.attempts-1)%cycle == 0
}

// cycleLength returns how many addresses the servers are known to have. A cycle tries each of them once.
func (t *transport) cycleLength() (n int) {
	for _, addr := range t.servers {
		n += max(len(t.hosts[addr].ips), 1)
	}
	return n
}

// quickCycles is the number of failed cycles after which every server gets the whole timeout for its handshake: all may be
// too slow to return their status.
const quickCycles = 10

// mayLeaveEarly reports whether a server that seems paused should be left for another.
func (t *transport) mayLeaveEarly() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	cycle := t.cycleLength()
	return cycle > 1 && t.attempts <= quickCycles*cycle
}

func (t *transport) Connected() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attempts = 0
	t.behindSince = time.Time{}
}

// Printf implements zk.Logger, at the debug level.
func (t *transport) Printf(format string, args ...any) {
	slog.Debug("zookeeper client", "text", fmt.Sprintf(format, args...))
}

// dial is the library's zk.Dialer.
func (t *transport) dial(_, server string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.connectToNext(t.hosts[server], timeout)
	if err != nil {
		return nil, err
	}
	c := newServerConn(t, server, conn)
	t.mu.Lock()
	previous := t.current
	t.current = c
	t.mu.Unlock()
	if previous != nil {
		previous.Close() // the library does not close the connection on which it learns that its session has expired
	}
	return c, nil
}

// connectToNext connects to the next address of h that accepts a connection. timeout applies to each.
func (t *transport) connectToNext(h *host, timeout time.Duration) (conn net.Conn, err error) {
	resolveTimeout := timeout
	switch {
	case len(h.ips) > 0: // Leases may be running out, and the known addresses probably work.
		resolveTimeout = timeout / 2
	case len(t.servers) == 1: // There is nothing else to try.
		resolveTimeout = lookupTimeout
	}
	if err := h.resolve(t.ctx, t.lookup, resolveTimeout); err != nil {
		return nil, err
	}

	var result dialResult
	for range h.ips {
		result.addr = h.nextAddress()
		conn, err = t.connect(t.ctx, h.addr, result.addr, timeout)
		if err == nil {
			result.err = nil
			break
		}
		if result.err == nil || !denial.IsCertificate(err) {
			result.err = err
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.dialed[h.addr] = result
	return conn, err
}

// connect connects to addr. server is the address in the URL, whose name the certificate must have.
func (t *transport) connect(ctx context.Context, server, addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if t.tls == nil {
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
	config := t.tls()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(server)
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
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
func (t *transport) ensembleWasRestored(server, addr string, zxid int64) bool {
	status, _ := t.status(t.ctx, server, addr, statusTimeout)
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

// statusTimeout is short because a reconnection or an error message waits for the status.
const statusTimeout = 300 * time.Millisecond

// status returns a server's response to "srvr", the one command that servers accept by default without a session.
func (t *transport) status(ctx context.Context, server, addr string, timeout time.Duration) (string, error) {
	conn, err := t.connect(ctx, server, addr, timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	conn.SetDeadline(time.Now().Add(timeout))
	if _, err := conn.Write([]byte("srvr")); err != nil {
		return "", err
	}
	response, err := io.ReadAll(io.LimitReader(conn, 4096))
	if len(response) == 0 && !errors.Is(err, os.ErrDeadlineExceeded) {
		return "", cmp.Or(err, io.EOF)
	}
	return string(response), nil
}

// diagnose returns for each server why it grants no session. The error matches driver.ErrDenied if a certificate is the
// reason for all of them. Otherwise a server may yet grant one.
func (t *transport) diagnose() error {
	errs := make([]error, len(t.servers))
	refused := make([]bool, len(t.servers))
	task.Each(t.servers, MaxInFlight, func(i int, server string) {
		t.mu.Lock()
		dial := t.dialed[server]
		t.mu.Unlock()

		reason := dial.err // A dial has more time for the TLS handshake than a probe.
		if !denial.IsCertificate(reason) {
			reason = t.probe(server, cmp.Or(dial.addr, server)) // It has too little time for a slow resolver.
		}
		errs[i] = fmt.Errorf("%s: %w", server, reason)
		// In TLS 1.3, the dial succeeds before the server checks the client's certificate.
		refused[i] = denial.IsCertificate(cmp.Or(dial.err, reason))
	})

	err := errors.Join(errs...)
	if slices.Contains(refused, false) {
		return err
	}
	return fmt.Errorf("%w: a TLS certificate was refused: check the certificates of the servers, and the URL's ca, cert "+
		"and key or Options.TLS: %w", driver.ErrDenied, err)
}

// probe returns why a server grants no session at addr, judging by its status.
func (t *transport) probe(server, addr string) error {
	status, err := t.status(t.ctx, server, addr, statusTimeout)
	switch {
	case driverkit.IsAny(err, io.EOF, syscall.ECONNRESET, syscall.EPIPE):
		return errors.New("the server closed the connection without a response: " +
			"this host may have reached its maxClientCnxns, or the port may require TLS")
	case err != nil:
		return err
	case strings.Contains(status, "Mode: read-only"):
		return errors.New("the server has lost its quorum and is read-only: locks need the majority")
	case strings.Contains(status, "not currently serving"):
		return errors.New("the server runs but is not part of a quorum")
	case status == "":
		return errors.New("the server accepted the connection but did not respond")
	}
	return errors.New("the server responds, but granted no session in time")
}
