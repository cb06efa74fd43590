package gocronlock_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock/gocronlock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// The metrics would otherwise report a long run as a blocked lock.
func TestEventsOfJobWithoutPlanAreScheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var scheduled []pawl.Op
		locks := pawl.New(memlock.New()).With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Scheduled {
				scheduled = append(scheduled, e.Op)
			}
		}})
		defer locks.Close()
		locker := &gocronlock.Locker{Locks: locks}
		run, err := locker.Lock(t.Context(), "report")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := locker.Lock(t.Context(), "report"); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("VIOLATION: the second run got %v, want ErrHeld", err)
		}
		if err := run.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		want := []pawl.Op{pawl.Waiting, pawl.Acquired, pawl.Waiting, pawl.Failed, pawl.Released}
		if !slices.Equal(scheduled, want) {
			t.Errorf("the scheduled events are %v, want %v", scheduled, want)
		}
	})
}

func TestJobWithoutPlanIsFreeAfterUnlockDespiteAsyncUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		other := pawl.New(backend.Share())
		defer other.Close()
		slow := testkit.WithFault(backend, func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Release" {
				time.Sleep(time.Second)
			}
			return c.Send(ctx)
		})
		locks := pawl.New(slow).With(pawl.Options{AsyncUnlock: true})
		defer locks.Close()
		run, err := (&gocronlock.Locker{Locks: locks}).Lock(t.Context(), "report")
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Second) // longer than the minimum hold
		if err := run.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if info, err := other.Inspect(t.Context(), "cron:report"); err != nil || len(info.Holders) > 0 {
			t.Errorf("after Unlock, got the holders %v and the error %v", info.Holders, err)
		}
	})
}
