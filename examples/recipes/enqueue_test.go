package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/memlock"
)

func TestReplicasEnqueueOneTaskForEachTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var ids []string
		enqueue := func(_ context.Context, id string) error {
			mu.Lock()
			defer mu.Unlock()
			ids = append(ids, id)
			if len(ids) == 2 {
				return errors.New("the queue is down")
			}
			return nil
		}
		ctx, stop := context.WithTimeout(t.Context(), 150*time.Minute)
		defer stop()
		backend := memlock.New()
		var replicas sync.WaitGroup
		for range 3 {
			locks := client(t, backend)
			replicas.Go(func() {
				if err := EnqueueHourly(ctx, locks, enqueue); !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		replicas.Wait()
		const retried = "digest:2000-01-01T01:00:00Z"
		want := []string{"digest:2000-01-01T00:00:00Z", retried, retried, "digest:2000-01-01T02:00:00Z"}
		if !slices.Equal(ids, want) {
			t.Errorf("VIOLATION: enqueued %q, want %q", ids, want)
		}
	})
}
