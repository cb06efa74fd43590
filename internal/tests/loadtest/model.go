package loadtest

import (
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Model is a model of a server's capacity, which a relay applies to the requests for a real server. It serves one request
// at a time, also if the sender has left, and counts requests and connections. The zero value delays nothing. It is safe
// for concurrent use.
type Model struct {
	mu        sync.Mutex
	cost      time.Duration // for how long a request keeps the server busy
	latency   time.Duration // what a request takes besides
	busyUntil time.Time

	requests, connections int // since the start
	sessions              int // connections that are open
}

// Request counts a request, and returns when the server has served it.
func (m *Model) Request() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	m.occupyLocked(m.cost)
	return m.busyUntil.Add(m.latency)
}

// Connect counts a new connection, which is open until the result is called.
func (m *Model) Connect() (disconnect func()) {
	m.update(func() {
		m.connections++
		m.sessions++
	})
	return func() { m.update(func() { m.sessions-- }) }
}

func (m *Model) occupyLocked(d time.Duration) {
	m.busyUntil = time.Now().Add(max(time.Until(m.busyUntil), 0) + d)
}

func (m *Model) update(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// Relays are the proxies through which the clients of one run reach their servers.
type Relays []*testkit.Proxy

// Add starts a proxy to server, and returns its address. With a *Model as the meter, each chunk that arrives from a client
// is one request.
func (r *Relays) Add(t testing.TB, server string, m testkit.Meter) string {
	p := testkit.StartProxy(t, server)
	p.Measure(m)
	*r = append(*r, p)
	return p.Addr
}

// Disconnect is a [Backend.Disconnect].
func (r *Relays) Disconnect() (end func()) {
	for _, p := range *r {
		p.Refuse(true)
		p.Cut()
	}
	return func() {
		for _, p := range *r {
			p.Refuse(false)
		}
	}
}

// ConnectionsOnly is the meter of a relay for a protocol whose chunks are not requests, such as gRPC. The test must pass
// the requests to the Model itself.
type ConnectionsOnly struct{ *Model }

// Request delays nothing.
func (ConnectionsOnly) Request() time.Time { return time.Now() }
