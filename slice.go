package pawl

import (
	"sync/atomic"
	"time"
)

// A handover to another process leaves a lock idle for two or three round trips. So the time slice for hand-offs is
// measured in round trips, unless Options.Slice sets it.
const (
	sliceRoundTrips = 10
	minSlice        = 5 * time.Millisecond
	maxSlice        = 250 * time.Millisecond

	// A process that has waited for longer than this many slices takes a shorter one: many processes want the lock.
	fullSliceWait = 6
)

// defaultSlice returns the time slice of a hold for which its process has waited in the backend's queue.
func defaultSlice(roundTrip, waited time.Duration) time.Duration {
	slice := min(sliceRoundTrips*roundTrip, maxSlice)
	if limit := fullSliceWait * slice; waited > limit {
		slice = slice * limit / waited
	}
	return max(slice, minSlice)
}

// latency estimates the round trip to the backend from the time that releases take. An acquisition is no measure: it
// may need several requests, or none if a notification has granted it. The zero latency is 0.
type latency struct{ nanos atomic.Int64 }

func (l *latency) roundTrip() time.Duration { return time.Duration(l.nanos.Load()) }

// observe records the time of a release. The estimate falls at once, and at most doubles, since one slow response says
// little.
func (l *latency) observe(took time.Duration) {
	if last := l.roundTrip(); last > 0 {
		took = min(took, 2*last)
	}
	l.nanos.Store(int64(took))
}
