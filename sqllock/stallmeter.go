package sqllock

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file measures for how long a call that waits for a connection has seen no progress. yield.go acts on that.

// stall says for how much of its wait for a connection a call has seen no progress.
type stall struct {
	ofDriver time.Duration // the driver has got no connection
	ofPool   time.Duration // the pool has been full, and has served nobody; a pool that is merely busy keeps this short
}

// stallMeter measures the stall of one call.
type stallMeter struct {
	driver *Driver

	hasMeasured         bool
	lastTurnover        int64         // at the last measurement
	waitedUntilProgress time.Duration // how long the call had waited when the pool last had room or served somebody
}

// measure returns the stall of the call, which has waited for this long. Suppose that it has waited for 900 ms, that the
// driver has got its last connection 700 ms ago, and that the full pool has last served somebody 200 ms ago. Then the stall
// is 700 ms for the driver, and 200 ms for the pool, unless a new connection is on its way.
func (m *stallMeter) measure(waited time.Duration) stall {
	d := m.driver
	limit, inUse, _ := d.poolStats()
	hasRoom := limit == 0 || inUse < limit

	turnover := d.poolTurnover()
	if hasRoom || m.hasMeasured && turnover != m.lastTurnover {
		m.waitedUntilProgress = waited
	}
	m.hasMeasured, m.lastTurnover = true, turnover

	connectedAt := driver.Instant(d.connectedAt.Load())
	ofDriver := min(waited, driver.Now().Sub(connectedAt))
	if hasRoom || d.opener.Connecting() { // A new connection takes several round trips.
		ofDriver -= 8 * d.clock.RoundTrip()
	}
	return stall{ofDriver: ofDriver, ofPool: min(ofDriver, waited-m.waitedUntilProgress)}
}

// measureRefused returns the stall of a call whose new connection a full server has refused. The pool then cannot grow, and
// the call's earlier attempts count too.
func (m *stallMeter) measureRefused() stall {
	since := driver.Now().Sub(driver.Instant(m.driver.connectedAt.Load()))
	return stall{ofDriver: since, ofPool: since}
}
