package recipes

import (
	"context"
	"log/slog"
	"time"

	"github.com/pawl-lock/pawl"
)

// RelayOutbox calls send every second on one of the nodes. It blocks until ctx ends.
func RelayOutbox(ctx context.Context, locks *pawl.Client, address string, send func(context.Context) error) error {
	return locks.Election("outbox").Run(ctx, address, func(ctx context.Context) error {
		for {
			// Returning the error would end Run, for example at each restart of the database.
			if err := send(ctx); err != nil && ctx.Err() == nil {
				slog.Warn("cannot send the outbox", "err", err)
			}
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-time.After(time.Second):
			}
		}
	})
}
