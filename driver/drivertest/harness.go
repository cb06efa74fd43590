// Package drivertest is the conformance suite for pawl's drivers: every rule of the contract in package driver is a
// named test, and a failure prints the rule. A driver's own test calls [Run]. The suite is itself tested: for every
// rule, pawl's tests have a driver that violates it and must fail.
//
// The suite uses only [driver.Driver] and its optional interfaces. It detects which of them a driver implements; the
// capabilities that no interface reveals are fields of [Harness]. A driver's test looks like this:
//
//	func TestConformance(t *testing.T) {
//		server := start(t)
//		drivertest.Run(t, drivertest.Harness{
//			Open:  func(t testing.TB) driver.Driver { return mylock.New(connect(t, server)) },
//			Kinds: []driver.Kind{driver.Exclusive, driver.Fair},
//		})
//	}
//
// go test -run 'TestConformance/tokens' runs one area of it.
package drivertest

import (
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

	// Kinds are the kinds that the backend supports. It must refuse every other kind with errors.ErrUnsupported.
	Kinds []driver.Kind

	// Bubble runs f in fake time: synctest.Test for a driver without sockets. Open is called inside. nil: real time.
	Bubble func(t *testing.T, f func(t *testing.T))

	// MinTTL is the shortest TTL that works reliably on the backend. 0: a second.
	MinTTL time.Duration

	// Slack is the longest delay with which an expiry or a notification may be noticed. 0: none in fake time, and ten
	// seconds in real time, where the machine may be busy.
	Slack time.Duration

	// Polls says that the backend cannot notify: instead of Changed, HeldError.Again tells a waiter when to retry,
	// at most Slack later.
	Polls bool

	// WriterFirst says that a waiting Write stops new Reads.
	WriterFirst bool

	// Lost says that the driver reports Lost by itself when a hold expires or is ended by another process.
	Lost bool

	// Wanted says that the driver reports Wanted.
	Wanted bool

	// Together is how many of the cases that sleep run at once in real time, each with up to three drivers. 0: 32.
	Together int

	// Delete, if not nil, removes all of a name's state from the backend, like an operator who deletes a key.
	Delete func(t testing.TB, name string)

	// Denied, if not nil, opens a driver that the backend refuses: a wrong password, a missing privilege, an unknown
	// certificate.
	Denied func(t testing.TB) driver.Driver

	// Kill, if not nil, says that the backend detects a process's death at once, without waiting for the TTL. It ends a
	// driver from Open as kill -9 would: without contacting the backend.
	Kill func(t testing.TB, d driver.Driver)

	// Secrets are texts that no error may show: the backend's password, its full URL.
	Secrets []string

	// Stall, if not nil, makes the backend accept requests without responding until resume is called. The cases that
	// use it run alone, and always call resume.
	Stall func(t testing.TB) (resume func())
}

func (h Harness) withDefaults() Harness {
	if h.MinTTL <= 0 {
		h.MinTTL = time.Second
	}
	if h.Slack <= 0 && h.Bubble == nil {
		h.Slack = 10 * time.Second
	}
	if h.Together <= 0 {
		h.Together = 32
	}
	return h
}

func (h Harness) supports(kinds ...driver.Kind) bool { return suite.Supports(h.Kinds, kinds) }

// Run runs every rule that applies to the driver as a subtest. In real time the rules that sleep run at the same
// time, after the others, so the whole suite takes a few TTLs and not a hundred.
func Run(t *testing.T, h Harness) {
	h = h.withDefaults()
	can, opens := suite.Probe(t, h.Bubble, h.Open, suite.CapabilitiesOf)
	if !opens {
		return
	}
	var slow []subtest
	for _, r := range Rules() {
		for _, l := range r.subtests(h, can) {
			if r.slow && h.Bubble == nil && r.needs&stalls == 0 {
				slow = append(slow, l)
				continue
			}
			l.run(t, h)
		}
	}
	// The interval keeps them from connecting all at once, which on a busy machine takes longer than their short TTL.
	suite.Concurrently(slow, h.Together, 20*time.Millisecond, func(l subtest) { l.run(t, h) })
}

// The capabilities that a Harness states. Package suite has those of the optional interfaces.
const (
	notifies = suite.FirstStated << iota
	polls
	writerFirst
	reportsLost
	reportsWanted
	deletes
	denies
	kills
	stalls
	hasSecrets
)

func (h Harness) capabilities() (p suite.Capabilities) {
	p = notifies
	if h.Polls {
		p = polls
	}
	if h.WriterFirst {
		p |= writerFirst
	}
	if h.Lost {
		p |= reportsLost
	}
	if h.Wanted {
		p |= reportsWanted
	}
	if h.Delete != nil {
		p |= deletes
	}
	if h.Denied != nil {
		p |= denies
	}
	if h.Kill != nil {
		p |= kills
	}
	if h.Stall != nil {
		p |= stalls
	}
	if len(h.Secrets) > 0 {
		p |= hasSecrets
	}
	return p
}
