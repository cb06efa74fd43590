package spec

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestHolderIsShownAndForceReleased(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		ci := pawl.New(backend.Share()).With(pawl.Options{Holder: "ci-3", Note: "deploy #812"})
		lease, _ := ci.Mutex("deploy:prod").Lock(t.Context())
		_, err := locks.Mutex("deploy:prod").TryLock(t.Context())
		if held, ok := errors.AsType[*pawl.HeldError](err); !ok || held.Holder.Label != "ci-3" {
			t.Errorf("%sgot %v", testkit.ViolationIf(err == nil), err)
		}
		t.Log(err)
		names := []string{}
		for i, err := range locks.List(t.Context(), "deploy:") {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, i.Name)
		}
		want(t, "names", strings.Join(names, ","), "deploy:prod")
		i, _ := locks.Inspect(t.Context(), "deploy:prod")
		if err := locks.Steal(t.Context(), "deploy:prod", i.Holders[0]); err != nil {
			t.Fatal(err)
		}
		mine, err := locks.Mutex("deploy:prod").TryLock(t.Context())
		if err != nil || mine.Token() <= lease.Token() {
			t.Fatalf("%sthe token %d follows %d: %v", testkit.ViolationIf(err == nil), mine.Token(), lease.Token(), err)
		}
		wantIs(t, locks.Steal(t.Context(), "deploy:prod", i.Holders[0]), pawl.ErrNotHeld) // the old hold, not the new
		time.Sleep(11 * time.Second)                                                      // next renewal
		wantIs(t, lease.Err(), pawl.ErrLost)
		lease.Unlock()
		mine.Unlock()
		ci.Close()
	})
}

func TestInspectCountsLocalWaiters(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		other := pawl.New(backend.Share())
		defer other.Close()
		mutexes := []func(*pawl.Client, string) *pawl.Mutex{(*pawl.Client).Mutex, (*pawl.Client).FairMutex}
		for _, holder := range []*pawl.Client{locks, other} {
			for _, mutex := range mutexes {
				l, _ := mutex(holder, "x").Lock(t.Context())
				var wg sync.WaitGroup
				for range 3 {
					wg.Go(func() { mutex(locks, "x").Do(t.Context(), nothing) })
				}
				synctest.Wait()
				info, err := locks.Inspect(t.Context(), "x")
				wantIs(t, err, nil)
				want(t, "Waiters", info.Waiters, 3)
				want(t, "Line", len(info.Line), 3)
				l.Unlock()
				wg.Wait()
			}
		}
	})
}
