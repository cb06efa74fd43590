package recipes

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl"
)

// EnqueueHourly enqueues one task for each hour, however many replicas call it. It blocks until ctx ends.
func EnqueueHourly(ctx context.Context, locks *pawl.Client, enqueue func(ctx context.Context, id string) error) error {
	hourly := locks.Schedule("digest", time.Hour).With(pawl.ScheduleOptions{Retries: 3})
	return hourly.Run(ctx, func(ctx context.Context) error {
		hour := pawl.Tick(ctx).UTC().Truncate(time.Hour)
		return enqueue(ctx, "digest:"+hour.Format(time.RFC3339))
	})
}
