package server

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file decides how long a request waits before it is sent again. On a dead connection that should be soon. But on
// a slow server each timeout adds a request, a connection and a purge to the load.

const (
	firstTimeout = 500 * time.Millisecond // of the first attempt; it doubles with each one that times out
	slowTimeout  = 2 * time.Second        // of any attempt, at least, while the server may be slow
	slowFor      = 5 * time.Second        // after a response that took firstTimeout or longer
	refusingFor  = 2 * time.Second        // after a request that was turned away; longer than the backoff of a caller
)

// latency is what recent attempts have shown about the server's speed.
type latency struct {
	rtt      atomic.Int64 // moving average of the round-trip time, in nanoseconds
	timedOut atomic.Bool  // an attempt has timed out, and no response has arrived since
	silent   atomic.Bool  // the same for an attempt that was sent, or may have been

	// A driver.Instant. The average hides a server that is slow only at times, and one slow node of a cluster.
	slowUntil atomic.Int64

	refusingUntil atomic.Int64 // a driver.Instant: see Server.worthAnotherConnection
}

// RTT returns the recent round-trip time, or 0 if it is not known yet.
func (s *Server) RTT() time.Duration { return s.latency.average() }

func (l *latency) average() time.Duration { return time.Duration(l.rtt.Load()) }

// observeRTT records the response to a single command.
func (l *latency) observeRTT(took time.Duration) {
	old := cmp.Or(l.average(), took)
	l.rtt.Store(int64(old + (took-old)/4))
	l.observeResponse(took)
}

// observeResponse records a response that may have taken more than a round trip, such as that of a pipeline.
func (l *latency) observeResponse(took time.Duration) {
	if took >= firstTimeout {
		l.slowUntil.Store(int64(driver.Now().Add(slowFor)))
	}
	l.timedOut.Store(false)
	l.silent.Store(false)
	l.refusingUntil.Store(0)
}

// observeRefusing records that the server closes new connections at once, or that they lead to a replica.
func (l *latency) observeRefusing() { l.refusingUntil.Store(int64(driver.Now().Add(refusingFor))) }

func (l *latency) refusing() bool {
	until := l.refusingUntil.Load()
	return until != 0 && int64(driver.Now()) < until
}

// observeTimeout records an attempt without a response. Only the next response tells whether its connection was dead or
// the server is slow.
func (l *latency) observeTimeout() { l.timedOut.Store(true) }

func (l *latency) mayBeSlow() bool {
	until := l.slowUntil.Load()
	return l.timedOut.Load() || until != 0 && int64(driver.Now()) < until
}

// timeout returns the timeout of a request's first attempt.
func (l *latency) timeout(p Priority) time.Duration {
	least := firstTimeout
	if p != Renewal && l.mayBeSlow() { // A renewal must leave a silent primary before its lease ends.
		least = slowTimeout
	}
	return max(least, 4*l.average())
}
