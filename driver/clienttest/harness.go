// Package clienttest is the conformance suite for package pawl on a backend. Each guarantee to users is a named case,
// run by several clients that share only the backend, as processes would. Package drivertest checks that a driver
// follows the driver interface; this one checks the behavior that results.
//
//	func TestClient(t *testing.T) {
//		server := start(t)
//		clienttest.Run(t, clienttest.Harness{
//			Open:  func(t testing.TB) driver.Driver { return mylock.New(connect(t, server)) },
//			Kinds: []driver.Kind{driver.Exclusive, driver.Fair},
//		})
//	}
//
// go test -run 'TestClient/schedule' runs one area of it. No case fails because the machine is slow: timeouts are
// generous, safety is checked by the order of events and not by the clock, and a case whose short TTL expired too soon
// runs again with a longer one.
package clienttest

import (
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// Harness tells the suite how to reach a backend and what to expect of it.
type Harness struct {
	// Open returns a new driver for the backend under test, like that of another process. A case calls it several times
	// with its own t: drivers opened with the same t must share one backend, and those of all cases may. It may be
	// called concurrently. The suite closes the drivers.
	Open func(t testing.TB) driver.Driver

	// Kinds are the kinds that the backend supports. A call that needs another one must return errors.ErrUnsupported.
	Kinds []driver.Kind

	// Bubble runs f in fake time: synctest.Test for a driver without sockets. Open is called inside. nil: real time.
	Bubble func(t *testing.T, f func(t *testing.T))

	// MinTTL is the shortest TTL that works reliably on the backend. 0: a second.
	MinTTL time.Duration

	// Slack is the longest delay with which an expiry or a notification may be noticed. 0: a second in fake time, and
	// ten seconds in real time, where the machine may be busy.
	Slack time.Duration

	// Lost says that a holder is notified at once, and not at its next renewal, when another client ends its hold.
	Lost bool

	// DeadWaitersAddUp says that the backend cannot tell which waiters are alive, so that each dead one delays a queue.
	DeadWaitersAddUp bool

	// FavorsNearClients says that a request can keep losing its conditional write to a client that is nearer to the
	// backend, for as long as that client loops on the name.
	FavorsNearClients bool

	// Together is how many cases run at once in real time, most with up to four drivers. 0: 8.
	Together int

	// Freeze, if not nil, makes the server accept requests without responding until resume is called. Kill, if not nil,
	// stops the server until restart is called; it may or may not keep its data. resume and restart are always called,
	// and a second call must do nothing. The cases that use them run alone, at the end.
	Freeze func(t testing.TB) (resume func())
	Kill   func(t testing.TB) (restart func())

	// OpenProxied, if not nil, is Open for a driver whose connections all pass through a new Proxy.
	OpenProxied func(t testing.TB) (driver.Driver, Proxy)
}

// Proxy injects network faults between one driver and its server.
type Proxy interface {
	// Delay sets the latency that is added in each direction.
	Delay(d time.Duration)
	// Forget silently drops all further traffic on the existing connections. New connections work.
	Forget()
}

func (h Harness) withDefaults() Harness {
	if h.MinTTL <= 0 {
		h.MinTTL = time.Second
	}
	switch {
	case h.Slack > 0:
	case h.Bubble != nil:
		h.Slack = time.Second
	default:
		h.Slack = 10 * time.Second
	}
	if h.Together <= 0 {
		h.Together = 8
	}
	return h
}

func (h Harness) supports(kinds ...driver.Kind) bool { return suite.Supports(h.Kinds, kinds) }

// Run runs every case that applies to the backend as a subtest. In real time they run several at once, since most of them
// only wait.
func Run(t *testing.T, h Harness) {
	h = h.withDefaults()
	can, opens := suite.Probe(t, h.Bubble, h.Open, suite.CapabilitiesOf)
	if !opens {
		return
	}
	var concurrent, faults, last []subtest
	for _, cs := range Cases() {
		for _, l := range cs.subtests(h, can) {
			switch {
			case cs.last:
				last = append(last, l)
			case cs.needs&(freezes|kills) != 0:
				faults = append(faults, l)
			case h.Bubble != nil:
				l.run(t, h)
			default:
				concurrent = append(concurrent, l)
			}
		}
	}
	suite.Concurrently(concurrent, h.Together, 0, func(l subtest) { l.run(t, h) })
	for _, l := range slices.Concat(faults, last) {
		l.run(t, h)
	}
}

// The capabilities that a Harness states. Package suite has those of the optional interfaces.
const (
	notifiesLoss = suite.FirstStated << iota
	freezes
	kills
	proxies
	servesDistantClients
)

func (h Harness) capabilities() (p suite.Capabilities) {
	if h.Lost {
		p |= notifiesLoss
	}
	if h.Freeze != nil {
		p |= freezes
	}
	if h.Kill != nil {
		p |= kills
	}
	if h.OpenProxied != nil {
		p |= proxies
	}
	if !h.FavorsNearClients {
		p |= servesDistantClients
	}
	return p
}
