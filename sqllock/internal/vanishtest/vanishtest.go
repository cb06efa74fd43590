// Package vanishtest checks that a client whose host vanishes in the middle of a call blocks nobody beyond its TTL.
// The server never sees such a connection end, so it keeps the row locks of an open transaction.
package vanishtest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

const (
	ttl = 2 * time.Second

	// mostRequests is more than any call sends, prepared statements included.
	mostRequests = 7
)

// Run lets a host vanish after each request of an acquisition and of a renewal, and before the last byte of each. open
// returns a driver for a URL.
func Run(t *testing.T, s *sqltest.Server, open func(url string) driver.Driver) {
	other := open(s.URL)
	run := func(name string, last testkit.Action, calls ...string) {
		t.Run(name, func(t *testing.T) {
			var wg sync.WaitGroup
			for n := 1; n <= mostRequests; n++ {
				for _, call := range calls {
					host := newHost(t, s.Addr, last)
					d := open(strings.Replace(s.URL, s.Addr, host.Addr, 1))
					wg.Go(func() {
						if err := vanishIn(t.Context(), call, n, host, d, other); err != nil {
							t.Errorf("the host vanished at request %d of the %s: %v", n, call, err)
						}
					})
				}
			}
			wg.Wait()
		})
	}
	run("between requests", testkit.Pass, "acquisition", "renewal")
	// Apart, because whoever ends one stalled session ends them all.
	run("within an acquisition", testkit.Truncate, "acquisition")
	run("within a renewal", testkit.Truncate, "renewal")
}

func vanishIn(ctx context.Context, call string, n int, h *host, d, other driver.Driver) error {
	prefix := fmt.Sprint(call, ids.Add(1), "/")
	var holds []driver.Hold
	for i := range 3 {
		holds = append(holds, newHold(fmt.Sprint(prefix, i)))
		if err := acquire(ctx, d, holds[i]); err != nil {
			return err
		}
	}
	bounded, cancel := context.WithTimeout(ctx, ttl)
	defer cancel()
	h.remaining.Store(int64(n))
	if call == "renewal" {
		d.Renew(bounded, holds)
	} else {
		holds = append(holds, newHold(prefix+"new"))
		acquire(bounded, d, holds[3])
	}
	h.remaining.Store(0)
	for _, hold := range holds {
		if err := acquire(ctx, other, newHold(hold.Name)); err != nil {
			return fmt.Errorf("%q stays blocked: %w", hold.Name, err)
		}
	}
	return nil
}

// host is a proxy that passes a number of requests, and after them nothing, not even the end of a connection.
type host struct {
	*testkit.Proxy
	remaining atomic.Int64
}

// newHost returns a host that applies last to the last request that it passes.
func newHost(t *testing.T, server string, last testkit.Action) *host {
	h := &host{Proxy: testkit.StartProxy(t, server)}
	h.remaining.Store(1 << 40)
	read := func(from io.Reader) ([]byte, error) {
		buf := make([]byte, 16<<10)
		n, err := from.Read(buf)
		if err != nil && h.remaining.Load() <= 0 { // The client library closes a silent connection in the end.
			<-t.Context().Done()
		}
		return buf[:n], err
	}
	h.Watch(read, func(_ *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Down {
			return testkit.Pass
		}
		switch remaining := h.remaining.Add(-1); {
		case remaining == 0:
			return last
		case remaining < 0:
			<-t.Context().Done()
			return testkit.Cut
		}
		return testkit.Pass
	})
	return h
}

var ids atomic.Int64

func newHold(name string) driver.Hold {
	return driver.Hold{Kind: driver.Exclusive, Name: name, Permits: 1, TTL: ttl,
		ID: fmt.Sprint("00000000-0000-4000-8000-000000000000:", ids.Add(1))}
}

// acquire polls for a name for ten TTLs.
func acquire(ctx context.Context, d driver.Driver, h driver.Hold) error {
	ctx, cancel := context.WithTimeout(ctx, 10*ttl)
	defer cancel()
	for {
		p, err := d.Enter(ctx, driver.Request{Hold: h, Notify: func(driver.Signal) {}})
		if err != nil {
			return err
		}
		if _, err = p.Try(ctx, 1); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
