package pawl

import (
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// This file decides for how long a pass of Multi.Lock waits for a lock while it holds others.

const (
	minAllTimeout  = 50 * time.Millisecond
	maxAllTimeout  = 2 * time.Second
	allCredit      = 15 * time.Second
	maxBriefPasses = 12
)

// furtherTimeouts decides how long one call of All waits for a further lock while it holds others. That is also how long
// a deadlock lasts with a caller that does not keep to the lock order.
//
// The usual timeout starts at minAllTimeout, or at four times the wait for the first lock, and doubles up to
// maxAllTimeout. A lock with a longer queue gets 1.5 times what it took while nothing was held. But that time may
// consist of the deadlocks of other calls, which would then prolong each other without a bound. So a long timeout needs
// credit, and each pass that times out adds only allCredit.
//
// A queue seldom outlasts two long timeouts in a row, and a deadlock always does. So some brief passes follow then.
// Their number is random: a fixed one can fall into step with the holders, so that no long timeout succeeds.
type furtherTimeouts struct {
	usual      time.Duration
	credit     time.Duration
	long       map[*target]time.Duration // nil until a pass has timed out
	longPassed bool                      // the last long timeout has passed
	brief      int                       // how many more passes get only minAllTimeout
}

// of returns the timeout for t.
func (f *furtherTimeouts) of(t *target) time.Duration {
	if f.brief > 0 {
		return task.Jitter(minAllTimeout)
	}
	return max(task.Jitter(f.usual), f.affordable(t))
}

// affordable returns the long timeout for t, or 0 if there is none or the credit does not cover it.
func (f *furtherTimeouts) affordable(t *target) time.Duration {
	if f.long[t] > f.credit {
		return 0
	}
	return f.long[t]
}

// onFirstLock records the wait for t while nothing was held.
func (f *furtherTimeouts) onFirstLock(t *target, waited time.Duration) {
	f.usual = max(f.usual, min(4*waited, maxAllTimeout))
	if f.long != nil {
		f.long[t] = waited + waited/2
	}
}

// onFurtherLock records that t was acquired within its timeout.
func (f *furtherTimeouts) onFurtherLock(t *target) {
	if f.brief == 0 && f.affordable(t) > 0 {
		f.longPassed = false
	}
}

// onTimeout records that the timeout for t has passed.
func (f *furtherTimeouts) onTimeout(t *target) {
	if f.brief > 0 {
		f.brief--
		return
	}
	if f.affordable(t) > 0 {
		if f.longPassed {
			f.brief = rand.N(maxBriefPasses + 1)
		}
		f.longPassed = true
	}
	f.credit += allCredit - f.affordable(t)
	f.usual = min(2*f.usual, maxAllTimeout)
	if f.long == nil {
		f.long = map[*target]time.Duration{}
	}
}
