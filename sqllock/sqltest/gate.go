package sqltest

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl/internal/testkit"
)

// Gate passes everything between a client and a server, but can keep one COMMIT back.
type Gate struct {
	Kept chan struct{} // closed when a COMMIT was kept
	Open chan bool     // true: pass it on; false: drop its connection

	proxy  *testkit.Proxy
	server string

	mu    sync.Mutex
	armed bool
}

// NewGate makes one in front of the server at an address. It ends with the test.
func NewGate(t testing.TB, server string) *Gate {
	t.Helper()
	g := &Gate{proxy: testkit.StartProxy(t, server), server: server}
	g.proxy.Watch(nil, g.look)
	return g
}

// Through is a location, or a data source, by way of the gate.
func (g *Gate) Through(location string) string {
	return strings.Replace(location, g.server, g.proxy.Addr, 1)
}

// Arm has the next COMMIT kept.
func (g *Gate) Arm() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.armed, g.Kept, g.Open = true, make(chan struct{}), make(chan bool)
}

func (g *Gate) look(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
	if w == testkit.Down {
		return testkit.Pass
	}
	text := bytes.ReplaceAll(bytes.ToLower(data), []byte("autocommit"), nil) // a variable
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
