package sqltest

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Gate is a proxy between a client and a server that can delay one COMMIT.
type Gate struct {
	Kept chan struct{} // closed when a COMMIT is being delayed
	Open chan bool     // true: forward it; false: close its connection

	proxy  *testkit.Proxy
	server string

	mu    sync.Mutex
	armed bool
}

// NewGate starts a Gate in front of the server at an address. It is closed when the test ends.
func NewGate(t testing.TB, server string) *Gate {
	t.Helper()
	g := &Gate{proxy: testkit.StartProxy(t, server), server: server}
	g.proxy.Watch(nil, g.look)
	return g
}

// Through returns a URL or a DSN with the gate's address in place of the server's.
func (g *Gate) Through(location string) string {
	return strings.Replace(location, g.server, g.proxy.Addr, 1)
}

// Arm makes the gate delay the next COMMIT.
func (g *Gate) Arm() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.armed, g.Kept, g.Open = true, make(chan struct{}), make(chan bool)
}

func (g *Gate) look(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
	if w == testkit.Down {
		return testkit.Pass
	}
	text := bytes.ToLower(data)
	for _, variable := range []string{"autocommit", "synchronous_commit"} {
		text = bytes.ReplaceAll(text, []byte(variable), nil)
	}
	g.mu.Lock()
	keep := g.armed && bytes.Contains(text, []byte("commit"))
	if keep {
		g.armed = false
	}
	kept, open := g.Kept, g.Open
	g.mu.Unlock()
	if keep {
		close(kept)
		if !<-open {
			return testkit.Cut
		}
	}
	return testkit.Pass
}
