package etcdlock

// This file retries the driver's own cleanups. An outage may leave one for each lease or hold, so they share a few slots:
// the rate of their requests does not grow with their number.

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// cleanupTimeout exceeds the server's own timeout of 7 s. The server also applies a request that was cancelled, so an
	// earlier retry would only add load.
	cleanupTimeout = 10 * time.Second

	cleanupSlots = 8
	cleanupPause = time.Second // for which an attempt that has failed keeps its slot, on average
)

// cleanup is one attempt to remove something from the cluster. It reports whether nothing is left to do.
type cleanup func(context.Context) (done bool)

// tryCleanup makes one attempt.
func (d *Driver) tryCleanup(attempt cleanup) (done bool) {
	ctx, cancel := d.withTimeout(d.life, cleanupTimeout)
	defer cancel()
	return attempt(ctx)
}

// repeatCleanup makes attempts, each in a slot, until one is done or ctx ends.
func (d *Driver) repeatCleanup(ctx context.Context, attempt cleanup) {
	for done := false; !done && ctx.Err() == nil; {
		select {
		case d.cleanupSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		done = d.tryCleanup(attempt)
		if !done {
			task.Sleep(ctx, task.Jitter(cleanupPause))
		}
		<-d.cleanupSlots
	}
}
