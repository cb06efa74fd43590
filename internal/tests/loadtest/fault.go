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

	// These need an [HTTPServer].
	Throttle     Fault = "throttle"      // the first request for each path gets a 429 that asks for a pause of RetryAfter
	LostRequest  Fault = "lost request"  // each request takes VerySlowLatency longer, and each path's first write is lost
	LostResponse Fault = "lost response" // likewise, but that write is applied and only its response is lost
)

var (
	// Faults are the faults that every backend can have.
	Faults = []Fault{Slow, ShortStall, Stall, Disconnect, Refusal}

	// HTTPFaults are the further faults of a backend that is reached over HTTP. A lease must survive each of them.
	HTTPFaults = []Fault{Throttle, LostRequest, LostResponse}
)

const (
	SlowLatency    = time.Second
	ShortStallTime = 5 * time.Second

	// VerySlowLatency leaves a renewal the time for one request, but not for two.
	VerySlowLatency = 2 * time.Second

	// RetryAfter exceeds the default TTL. It is the most that Kubernetes' Priority and Fairness asks for.
	RetryAfter = 32 * time.Second
)

// begin starts f, for a caller that ends it after d.
func (f Fault) begin(m *Model, b Backend, d time.Duration) (end func()) {
	switch f {
	case Slow:
		return slowDown(m, SlowLatency)
	case Throttle:
		return b.http.begin(f)
	case LostRequest, LostResponse:
		speedUp, endLoss := slowDown(m, VerySlowLatency), b.http.begin(f)
		return func() {
			endLoss()
			speedUp()
		}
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

func slowDown(m *Model, latency time.Duration) (end func()) {
	m.update(func() { m.latency = latency })
	return func() { m.update(func() { m.latency = 0 }) }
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
