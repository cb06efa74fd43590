package records

import "testing"

func TestBoundsContainEveryClockThatFitsAReading(t *testing.T) {
	r := reading{timestamp: 1000 * second, sent: 10 * second, received: 12 * second}
	now := 60 * second
	slowest := r.timestamp + (now-r.received)*999/1000           // read last, at the start of its second
	fastest := r.timestamp + second - 1 + (now-r.sent)*1001/1000 // read first, at the end of its second
	if lo, hi := r.bounds(now); lo > slowest || hi < fastest {
		t.Errorf("VIOLATION: the bounds are %d and %d, but the clock may show %d to %d", lo, hi, slowest, fastest)
	}
}
