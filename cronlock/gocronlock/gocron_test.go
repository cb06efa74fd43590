package gocronlock_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock/gocronlock"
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
