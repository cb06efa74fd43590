package recipes

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pawl-lock/pawl"
)

// BestEffort runs work under the lock, or without it if the backend is down.
func BestEffort(ctx context.Context, locks *pawl.Client, name string, work func(context.Context) error) error {
	lease, err := locks.With(pawl.Options{Wait: 2 * time.Second}).Mutex(name).Lock(ctx)
	if errors.Is(err, pawl.ErrUnavailable) && ctx.Err() == nil {
		slog.Warn("working without the lock", "name", name, "error", err)
		return work(ctx)
	} else if err != nil {
		return err
	}
	defer lease.Unlock()
	return work(ctx) // not lease.Context: this work also continues if the lease is lost
}
