package jobs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// failsToInspect is a backend that reads and deletes histories, but cannot show whether a run still has its lock.
type failsToInspect struct{ *memlock.Driver }

func (failsToInspect) Inspect(context.Context, string) (driver.Record, error) {
	return driver.Record{}, errors.New("connection reset")
}

func TestJobThatMayBeRunningIsNotDeleted(t *testing.T) {
	locks := pawl.New(failsToInspect{memlock.New()})
	defer locks.Close()
	turn, err := locks.Schedule("report", time.Hour).Try(t.Context(), time.Now().Truncate(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	turn.Run(t.Context(), func(ctx context.Context) error {
		err = deleteJob(ctx, locks, &cmdkit.Reader{}, "report")
		return nil
	})
	if f, ok := errors.AsType[*exit.Failure](err); !ok || f.Code != exit.Unavailable {
		t.Errorf("got %v, want the error of the backend", err)
	}
}
