package records

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Times in this package are microseconds: on the local clock, which is driver.Now, unless they are said to be the
// backend's.

const second = int64(time.Second / time.Microsecond)

func localNow() int64 { return int64(driver.Now()) / int64(time.Microsecond) }

func duration(micros int64) time.Duration { return time.Duration(micros) * time.Microsecond }

// reading is one timestamp of the backend, and the local times between which it was taken.
type reading struct{ timestamp, sent, received int64 }

// bounds returns the least and the most that the backend's clock shows at a local time. The timestamp was rounded down
// by up to a second, and the two clocks may differ in rate by a thousandth.
func (r reading) bounds(now int64) (lo, hi int64) {
	least, most := now-r.received, now-r.sent
	return r.timestamp + least - least/1000, r.timestamp + second + most + most/1000
}

// distrustPeriod is how long timestamps stay switched off after the last contradiction.
const distrustPeriod = time.Hour

// clock tracks the backend's clock, and whether its timestamps may be used.
type clock struct {
	skew         int64                   // negative: timestamps are switched off
	contradicted func(gap time.Duration) // called without mu when a contradiction switches them off

	mu            sync.Mutex
	latest        reading
	distrustUntil int64
	largestGap    int64 // of the contradictions since timestamps were last switched off
}

// backendTime is what is known about the backend's clock at one instant.
type backendTime struct {
	now     int64 // local
	lo, hi  int64 // the backend's
	wall    int64 // this machine's, since 1970
	age     int64 // of the reading
	gap     int64 // how far the backend's clocks were seen to differ, if that is why they are not trusted
	known   bool  // there is a reading
	trusted bool  // timestamps may decide that something has expired
}

func (c *clock) read() backendTime {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := backendTime{now: localNow(), wall: time.Now().UnixMicro(), known: c.latest != reading{}}
	t.lo, t.hi = c.latest.bounds(t.now)
	t.age = t.now - c.latest.received
	t.trusted = t.known && c.skew >= 0 && (c.distrustUntil == 0 || t.now >= c.distrustUntil)
	if !t.trusted {
		t.gap = c.largestGap
	}
	return t
}

// update records the timestamp of a response that has just arrived, and compares it with the previous one.
func (c *clock) update(timestamp time.Time, sent int64) {
	if timestamp.IsZero() {
		return
	}
	c.mu.Lock()
	previous, next := c.latest, reading{timestamp.UnixMicro(), sent, localNow()}
	c.latest = next
	c.mu.Unlock()
	if previous != (reading{}) {
		lo, hi := previous.bounds(next.received)
		nextLo, nextHi := next.bounds(next.received)
		c.check(max(nextLo-hi, lo-nextHi))
	}
}

// check switches timestamps off if two of the backend's clocks are known to be more than the skew apart.
func (c *clock) check(gap int64) {
	if c.skew < 0 || gap <= c.skew {
		return
	}
	c.mu.Lock()
	now := localNow()
	first := c.distrustUntil == 0 || now >= c.distrustUntil
	c.distrustUntil = now + distrustPeriod.Microseconds()
	if first || gap > c.largestGap {
		c.largestGap = gap
	}
	c.mu.Unlock()
	if first {
		c.contradicted(duration(gap))
	}
}
