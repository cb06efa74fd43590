package server_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
)

// The server returns as a standby, and is promoted later.
func TestElectionAndJobOutlastASerializableStandby(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	s.URL += "&default_transaction_isolation=serializable"
	locks := pawl.New(s.open(t)).With(pawl.Options{TTL: 4 * time.Second})
	defer locks.Close()
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	mustLast := func(what string, err error) {
		if ctx.Err() == nil {
			t.Errorf("the %s has ended: %v", what, err)
		}
	}
	var leading atomic.Bool
	lead := func(ctx context.Context) error {
		leading.Store(true)
		<-ctx.Done()
		leading.Store(false)
		return nil
	}
	var ticks atomic.Int32
	tick := func(context.Context) error {
		ticks.Add(1)
		return nil
	}
	bothWork := func() bool { return leading.Load() && ticks.Load() > 0 }
	loops.Go(func() { mustLast("election", locks.Election("leader").Run(ctx, "me", lead)) })
	loops.Go(func() { mustLast("job", locks.Schedule("job", time.Second).Run(ctx, tick)) })
	eventually(t, "a leader and a tick", bothWork)

	roletest.RestartAsStandby(t, s.Server)
	eventually(t, "the end of the term", func() bool { return !leading.Load() })
	time.Sleep(3 * time.Second) // Both loops send requests to the standby.
	ticks.Store(0)
	s.exec(t, "SELECT pg_promote()")
	eventually(t, "a leader and a tick after the promotion", bothWork)
}
