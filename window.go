package pawl

import (
	"time"
)

// This file limits how many requests for one semaphore or read lock are in flight at a time.

// maxInFlight limits concurrent requests for one semaphore or read lock.
const maxInFlight = 32

// A grant is slow if it takes longer than slowFactor times the fastest one, plus slowMargin.
const (
	slowFactor = 3
	slowMargin = 10 * time.Millisecond
)

// fastestDecay is about how many lone requests replace the fastest time.
const fastestDecay = 64

// window limits the concurrent requests of a localQueue. Some backends apply the requests for one name one after
// another. There each further request only delays the others, and its waiter cannot take a hand-off meanwhile. So the
// window is halved after a slow grant, and grows by one after any other. The zero window is maxInFlight.
type window struct {
	fastest time.Duration
	closed  int32 // how far it is below maxInFlight
}

func (w *window) size() int32 { return maxInFlight - w.closed }

// observe records how long a request took that was granted at once.
func (w *window) observe(took time.Duration) {
	if w.fastest == 0 || took < w.fastest {
		w.fastest = took
	}
	if w.size() == 1 { // the backend itself may have become slower, as after a failover
		w.fastest += (took - w.fastest) / fastestDecay
	}
	size := min(w.size()+1, maxInFlight)
	if took > slowFactor*w.fastest+slowMargin {
		size = max(w.size()/2, 1)
	}
	w.closed = maxInFlight - size
}
