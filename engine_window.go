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

// requestWindow counts and limits the concurrent requests of a localQueue. The zero value allows maxInFlight.
//
// Some backends apply the requests for one name one after another. There each further request only delays the others,
// and its waiter cannot take a hand-off meanwhile. So the window is halved after a slow grant, and grows by one after
// any other.
type requestWindow struct {
	fastest  time.Duration
	closed   int32 // how far it is below maxInFlight
	inFlight int32 // requests
	trying   int32 // those of them that are for a TryLock
	requests int32 // sent so far
	refused  bool  // the backend refused the last new request, so concurrent ones would be refused too
}

func (w *requestWindow) size() int32 { return maxInFlight - w.closed }

func (w *requestWindow) full() bool { return w.inFlight >= w.size() }

// hasRoomForTry reports whether TryLock calls use less than half a window. See mayBypassWindow.
func (w *requestWindow) hasRoomForTry() bool { return 2*w.trying < w.size() }

// begin counts a request. try says that it is for a TryLock.
func (w *requestWindow) begin(try bool) {
	w.requests++
	w.inFlight++
	if try {
		w.trying++
	}
}

// end records that a request is no longer in flight.
func (w *requestWindow) end(try bool) {
	w.inFlight--
	if try {
		w.trying--
	}
}

// onRefusal records that the backend has responded with "held".
func (w *requestWindow) onRefusal() { w.refused = true }

// onGrant records how long a request took that was granted at once.
func (w *requestWindow) onGrant(took time.Duration) {
	w.refused = false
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
