package records

import (
	"context"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// The client gives each attempt of a renewal at most 3 s. On a backend that takes 2 s for a request, that is enough for a
// write on the cached version, but not for a read and a write. So after a write that has timed out, the next attempts
// must get back to a cached version:
//
//	with a watch     the cached version stays in use, since the watch delivers any other
//	without a watch  one attempt reads, and the next writes on the version that was read
//
// Neither decides anything. Each attempt sends a new write with a new timer, and succeeds only if that is applied. If an
// earlier write was applied after all, the new one conflicts, unless it is based on the result of the earlier one.

var errSlowRead = fmt.Errorf("the backend is slow, and a read has left the renewal no time for its write (%w)",
	driver.ErrNotDone)

// latencies are the durations of the last two requests for a name that were served, also with a conflict.
type latencies [2]time.Duration

func (l *latencies) add(d time.Duration) { l[0], l[1] = d, l[0] }

// expected returns how long the next request probably takes at least. A single slow one says little about the next.
func (l *latencies) expected() time.Duration { return min(l[0], l[1]) }

// postponeRenewal returns nil if c may be written now. Otherwise it ends a renewal whose read has left too little time.
// Its write would time out and perhaps be applied, so the next attempt would have to read again, and so would all others.
func (x *execution) postponeRenewal(ctx context.Context, c *change) error {
	if x.req.renews == nil || x.cached || hasTime(ctx, x.entry.latencies.expected()) {
		return nil
	}
	x.driver.assumeCurrent(x.entry)
	return x.giveWay(c, errSlowRead)
}

// keepsCachedVersion reports whether the cached version stays in use after the write of req has failed. Without a watch
// that works it does not, also because package s3lock needs a read to get rid of dead connections.
func (e *entry) keepsCachedVersion(ctx context.Context, req *request) bool {
	timedOut := ctx.Err() != nil
	return req.renews != nil && timedOut && e.watchWorks.Load()
}
