package driver

import "time"

// An Instant is a reading of the clock on which pawl measures lease deadlines. That clock never steps, and unlike Go's
// monotonic clock it keeps running while the machine is suspended. On Linux it is CLOCK_BOOTTIME. Elsewhere it is the
// monotonic clock plus every jump of the wall clock ahead of it, so a wall clock that is set forward ends leases early,
// never late. An Instant has meaning only in the process that read it. The zero Instant means "unknown".
type Instant int64

// Now reads the clock. Inside a testing/synctest bubble it reads the bubble's fake time.
func Now() Instant {
	// A bubble begins in the year 2000, before any real process did. That is how the two are told apart: package time
	// has no way to ask, and no real monotonic clock runs backwards.
	up := time.Since(start)
	if up < 0 {
		return Instant(time.Now().UnixNano()) // independent of start, so that a test in fake time repeats
	}
	return realNow(up)
}

var start = time.Now()

// Add returns the instant d after i.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Until returns the time left until i, negative once it has passed.
func (i Instant) Until() time.Duration { return i.Sub(Now()) }
