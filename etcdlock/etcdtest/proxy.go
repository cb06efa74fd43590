package etcdtest

import (
	"bufio"
	"bytes"
	"net/http"
	"sync"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// cuts are the proxies before all members' peer ports, and say which members are cut off. The first request of a
// connection tells which member sent it, so the traffic between two members can be cut both ways without touching the
// system's network.
type cuts struct {
	mu      sync.Mutex
	off     map[string]bool   // by member ID in hex
	owner   map[string]string // address where a member listens for the others, to its ID
	proxies []*testkit.Proxy
}

func newCuts() *cuts { return &cuts{off: map[string]bool{}, owner: map[string]string{}} }

// before starts a proxy at addr, before the member that listens at to.
func (c *cuts) before(addr, to string) (*testkit.Proxy, error) {
	p, err := testkit.NewProxyAt(addr, to)
	if err != nil {
		return nil, err
	}
	p.Watch(nil, func(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		c.mu.Lock()
		defer c.mu.Unlock()
		if l.Note == nil && w == testkit.Up {
			req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(data)))
			if err != nil {
				return testkit.Cut
			}
			l.Note = ends{fromID: req.Header.Get("X-Server-From"), toAddr: to}
		}
		if c.apart(l) {
			return testkit.Cut
		}
		return testkit.Pass
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proxies = append(c.proxies, p)
	return p, nil
}

// ends are the two members of a connection. It may be older than the knowledge of which member has toAddr.
type ends struct{ fromID, toAddr string }

func (c *cuts) apart(l *testkit.Link) bool {
	e, _ := l.Note.(ends)
	return c.off[e.fromID] || c.off[c.owner[e.toAddr]]
}

// set cuts a member off, or lets it in again.
func (c *cuts) set(id string, off bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.off[id] = off
	for _, p := range c.proxies {
		p.CutThose(c.apart)
	}
}
