// Package serverclock estimates a SQL server's time and the round trip to it, for the statements that are sent without a
// read, and for timeouts and backoff.
package serverclock

import (
	"sync"
	"time"
)

// Clock estimates the server's time from its last reading and the monotonic clock. Safety never depends on the
// estimate: a statement that is based on it checks the server's clock, and does nothing if the estimate was wrong.
//
// The zero value is ready, and safe for concurrent use.
type Clock struct {
	mu       sync.Mutex
	reading  int64     // microseconds
	received time.Time // when the reading arrived

	fastest   time.Duration // the shortest recent round trip
	fastestAt time.Time
}

// Observe records a time that the server has just reported.
func (c *Clock) Observe(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A response that was delayed makes a worse estimate than the previous one.
	if age := time.Since(c.received); age > time.Second || now > c.reading+age.Microseconds() {
		c.reading, c.received = now, time.Now()
	}
}

// Estimate returns a time that the server's clock has probably passed, in microseconds, and how far the two clocks may
// have drifted apart since the last reading.
func (c *Clock) Estimate() (now int64, drift time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.received)
	drift = time.Millisecond + age/5000
	return c.reading + (age - drift).Microseconds(), drift
}

// ObserveRoundTrip records how long a statement took. The shortest of a minute is the network's share.
func (c *Clock) ObserveRoundTrip(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); d < c.fastest || now.Sub(c.fastestAt) > time.Minute {
		c.fastest, c.fastestAt = d, now
	}
}

// RoundTrip returns the network's round-trip time, or 0 before the first statement.
func (c *Clock) RoundTrip() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fastest
}

// CurrentRoundTrip is [Clock.RoundTrip] for a statement that was sent at the given time, and has just returned. It
// follows a rise of the latency at once, and not after a minute.
//
// Only half of the statement's time counts, because it may have needed two round trips. So after a rise from 1 to 200 ms the
// result is 100 ms, and at a steady latency it is that of RoundTrip.
func (c *Clock) CurrentRoundTrip(sent time.Time) time.Duration {
	return max(c.RoundTrip(), time.Since(sent)/2)
}
