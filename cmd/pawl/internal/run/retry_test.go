package run

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/internal/task"
)

func TestRetryEndsWithItsTimeout(t *testing.T) {
	const timeout = 10 * time.Second
	for _, c := range []struct {
		name     string
		latency  time.Duration
		err      error
		took     time.Duration
		maxCalls int
	}{
		{"outage", 0, pawl.ErrUnavailable, timeout, 15},
		{"slow errors", 6 * time.Second, pawl.ErrUnavailable, timeout, 2},
		{"silent server", timeout, context.DeadlineExceeded, timeout, 1},
		{"slow credential plugin", time.Minute, nil, time.Minute, 1},
		{"denied", 0, pawl.ErrDenied, 0, 1},
		{"ended hold", 0, pawl.ErrNotHeld, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin, calls := time.Now(), 0
			_, err := retry(t.Context(), cmdkit.Target{Kind: "redis"}, timeout, func(ctx context.Context) (any, error) {
				calls++
				task.Sleep(ctx, c.latency)
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				return nil, c.err
			})

			if took := time.Since(begin); !errors.Is(err, c.err) || took != c.took || calls > c.maxCalls {
				t.Errorf("%s: %v after %v and %d calls, want %v after %v and at most %d",
					c.name, err, took, calls, c.err, c.took, c.maxCalls)
			}
		})
	}
}
