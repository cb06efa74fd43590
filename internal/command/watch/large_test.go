package watch

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
)

// largeStore is a backend whose listings first pass over 100 pages of other keys.
type largeStore struct {
	*memlock.Driver
	perPage time.Duration
}

func afterOtherKeys[T any](ctx context.Context, perPage time.Duration, rest iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for range 100 {
			if !task.Sleep(ctx, perPage) {
				yield(*new(T), ctx.Err())
				return
			}
			callctx.ReportProgress(ctx)
		}
		rest(yield)
	}
}

func (s largeStore) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return afterOtherKeys(ctx, s.perPage, s.Driver.List(ctx, prefix))
}

func (s largeStore) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return afterOtherKeys(ctx, s.perPage, s.Driver.ListResults(ctx, prefix))
}

func TestListingLastsWhileTheBackendResponds(t *testing.T) {
	for perPage, wantListed := range map[time.Duration]bool{3 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			client := pawl.New(largeStore{memlock.New(), perPage})
			defer client.Close()
			s := &Backend{Client: client}
			board := New(s)
			defer board.Close()

			time.Sleep(301 * time.Second)
			if st := s.State(); st.Listed() != wantListed || (st.Jobs.Err == nil) != wantListed {
				t.Errorf("with %v for each page, the state is %+v", perPage, st)
			}
		})
	}
}
