package recipes

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl"
)

// BackUpNow runs the job "backup" outside its schedule. It returns pawl.ErrHeld if a run is under way.
func BackUpNow(ctx context.Context, locks *pawl.Client, backup func(context.Context) error) error {
	return locks.With(pawl.Options{MaxHold: time.Hour}).Mutex("backup").TryDo(ctx, backup)
}
