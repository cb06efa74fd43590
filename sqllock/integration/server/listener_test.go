package server_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// listenerProxy counts what a driver sends to PostgreSQL.
type listenerProxy struct {
	*testkit.Proxy
	requests, listens, pings atomic.Int32
}

// startListening returns a driver whose long hold keeps it listening, and that hold.
func startListening(t *testing.T, s product) (*listenerProxy, *sqllock.Driver, *contender) {
	p := &listenerProxy{Proxy: testkit.StartProxy(t, s.Addr)}
	p.Watch(nil, func(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Down {
			return testkit.Pass
		}
		p.requests.Add(1)
		if strings.Contains(string(data), "LISTEN") {
			l.Note = "listens"
			p.listens.Add(1)
		} else if l.Note != nil {
			p.pings.Add(1)
		}
		return testkit.Pass
	})
	d := s.through(p.Proxy).open(t)
	held := mustAcquire(t, d, t.Name(), time.Hour)
	awaitListening(t, d)
	return p, d, held
}

func TestListener(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	s.open(t).Close()

	// The connections to a primary that has vanished stay silent, while new ones reach its successor.
	t.Run("LeavesASilentPrimary", func(t *testing.T) {
		t.Parallel()
		proxy, d, held := startListening(t, s)
		proxy.Forget()
		eventually(t, "the driver listens on a new connection", func() bool {
			d.Inspect(within(t, time.Second), "other")
			return proxy.listens.Load() > 1 && d.Waiting() == "notifications"
		})
		mustBeNotified(t, s, held)
	})

	t.Run("PingsOnlyBesideOtherRequests", func(t *testing.T) {
		t.Parallel()
		proxy, d, held := startListening(t, s)
		time.Sleep(time.Second) // The driver reads its holds once it listens.
		before := proxy.requests.Load()
		time.Sleep(7 * time.Second)
		if n := proxy.requests.Load() - before; n > 0 {
			t.Errorf("an idle driver has sent %d requests", n)
		}
		for range 10 {
			check(t, renew(t, d, held))
		}
		eventually(t, "a ping", func() bool { return proxy.pings.Load() > 0 })
		mustBeNotified(t, s, held)
		if listens, pings := proxy.listens.Load(), proxy.pings.Load(); listens != 1 || pings != 1 {
			t.Errorf("the driver has listened on %d connections and sent %d pings, want one of each", listens, pings)
		}
	})
}

// mustBeNotified force-releases a hold. Its holder does not poll, so only a notification can signal it.
func mustBeNotified(t *testing.T, s product, held *contender) {
	t.Helper()
	mustRelease(t, s.open(t), held)
	mustBeSignaled(t, held, "a force-release")
}

func mustBeSignaled(t *testing.T, c *contender, event string) {
	t.Helper()
	select {
	case <-c.signals:
	case <-time.After(soon):
		t.Errorf("no signal has followed %s", event)
	}
}
