package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
)

// Backfill runs past ticks of a job, one after another. It leaves out those that were run before.
func Backfill(ctx context.Context, job *pawl.Schedule, ticks []time.Time, fn func(context.Context) error) error {
	for _, tick := range ticks {
		err := job.RunTick(ctx, tick, time.Hour, fn) // waits up to an hour for another run of the job
		var e *pawl.TickError
		if errors.As(err, &e) && (e.Reason == pawl.TickSucceeded || e.Reason == pawl.TickUnknown) {
			continue // It was run. The history keeps the failures, but only the latest successes.
		}
		if err != nil {
			return err
		}
	}
	return nil
}
