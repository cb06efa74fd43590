package loadtest

import "time"

// Fault is a trouble of a whole backend.
type Fault string

const (
	Slow       Fault = "slow"        // each request takes SlowLatency longer
	ShortStall Fault = "short stall" // no request is served for ShortStallTime
	Stall      Fault = "stall"       // no request is served until the fault ends
	Disconnect Fault = "disconnect"  // all connections are closed, and each new one at once
	Refusal    Fault = "refusal"     // the server responds to each write with an error at once
)

// Faults are all faults.
var Faults = []Fault{Slow, ShortStall, Stall, Disconnect, Refusal}

const (
	SlowLatency    = time.Second
	ShortStallTime = 5 * time.Second
)

// begin starts f, for a caller that ends it after d.
func (f Fault) begin(m *Model, b Backend, d time.Duration) (end func()) {
	switch f {
	case Slow:
		m.update(func() { m.latency = SlowLatency })
		return func() { m.update(func() { m.latency = 0 }) }
	case Disconnect:
		return refuseAtOnce(m, b.Disconnect)
	case Refusal:
		return refuseAtOnce(m, b.Refuse)
	case ShortStall:
		d = ShortStallTime
	}
	m.update(func() { m.occupyLocked(d) })
	return func() {}
}

// refuseAtOnce begins a fault in which requests cost no capacity, so that the model does not slow a client's retries.
func refuseAtOnce(m *Model, begin func() (end func())) (end func()) {
	var cost time.Duration
	m.update(func() { cost, m.cost = m.cost, 0 })
	accept := begin()
	return func() {
		m.update(func() { m.cost = cost })
		accept()
	}
}
