package etcdlock

// This file limits the further copies of all requests of a driver. A copy passes one member that has failed, but only
// adds load if the whole cluster is slow. The two cases differ in whether other requests get quick responses.

import (
	"sync"
	"time"
)

const (
	// creditsPerWin pays for the copies that pass a failed member of a cluster that is slow as well.
	creditsPerWin = 5

	// maxHedgeDelay is half the time of a TryLock, which so passes a hung member even right after a slow response.
	maxHedgeDelay = time.Second

	// quickFor is for how long a quick response outweighs slow ones, which may be left over from a slow period.
	quickFor = 2 * time.Second
)

// budget decides whether a request may send a further copy. It is safe for concurrent use, and reads no clock.
//
// A copy costs one credit. A response within hedgeDelay earns one. So with one of three members hung, 300 requests earn
// 200 credits for the 100 that wait. A cluster that is slow as a whole earns none, and gets only a probe: one copy in each
// delay for the whole driver.
//
// A charged copy that responds first earns creditsPerWin. If it was quick, as the first probe after an election is, it
// earns a credit for every request in progress.
//
// There is at most one credit for each request in progress, so a healthy period saves none for a later stall.
type budget struct {
	mu        sync.Mutex
	requests  int // in progress
	credits   int
	probed    time.Time     // when the last probe was allowed
	quick     time.Time     // when the last response within hedgeDelay arrived
	responded time.Time     // when the last response arrived
	latency   time.Duration // of that response
}

// begin counts a request until end is called.
func (b *budget) begin() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests++
}

func (b *budget) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests--
	b.credits = min(b.credits, b.requests)
}

// success describes the copy of a request that has succeeded first.
type success struct {
	latency time.Duration
	charged bool // the copy has cost a credit or the probe
}

// earn records the success of a request.
func (b *budget) earn(now time.Time, s success) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.responded = now
	b.latency = s.latency
	isQuick := s.latency < hedgeDelay
	if isQuick {
		b.quick = now
	}
	switch {
	case s.charged && isQuick: // The cluster is fast, so the other requests that still wait have probably been lost.
		b.credits = b.requests
	case s.charged:
		b.credits += creditsPerWin
	case isQuick:
		b.credits++
	}
}

// delay returns how long a copy may take before a hedge follows it. That is hedgeDelay, unless all recent responses
// were slow. Then it is a quarter more than the latency of the last one, but at most maxHedgeDelay.
func (b *budget) delay(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.delayLocked(now)
}

func (b *budget) delayLocked(now time.Time) time.Duration {
	if now.Sub(b.quick) < quickFor || now.Sub(b.responded) >= maxHedgeDelay {
		return hedgeDelay
	}
	return min(b.latency+b.latency/4, maxHedgeDelay)
}

// spendCredit spends a credit, and reports whether there was one.
func (b *budget) spendCredit() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.credits == 0 {
		return false
	}
	b.credits--
	return true
}

// spendProbe spends the probe, and reports whether it was due.
func (b *budget) spendProbe(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.probed) < b.delayLocked(now) {
		return false
	}
	b.probed = now
	return true
}
