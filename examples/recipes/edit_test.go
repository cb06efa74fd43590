package recipes

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestEditIsFinishedOnAnotherReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		first, second := client(t, backend), client(t, backend)
		ticket, err := BeginEdit(t.Context(), first, "7", "ann")
		if err != nil {
			t.Fatal(err)
		}
		first.Close()
		time.Sleep(9 * time.Minute)

		stopped := errors.New("the result of save")
		err = FinishEdit(t.Context(), second, ticket, func(ctx context.Context) error {
			time.Sleep(time.Hour) // the lease is renewed again
			_, err := BeginEdit(t.Context(), client(t, backend), "7", "bob")
			if held, ok := errors.AsType[*pawl.HeldError](err); !ok || held.Holder.Label != "ann" {
				t.Errorf("VIOLATION: a second editor gets %v, want the lock held by ann", err)
			}
			return errors.Join(stopped, ctx.Err())
		})
		if !errors.Is(err, stopped) || errors.Is(err, context.Canceled) {
			t.Errorf("FinishEdit: %v, want only the result of save", err)
		}
		if _, err := BeginEdit(t.Context(), second, "7", "bob"); err != nil {
			t.Errorf("after the edit: %v", err)
		}
	})
}

func TestEditThatIsSubmittedTwiceIsSavedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		ticket, err := BeginEdit(t.Context(), client(t, backend), "7", "ann")
		if err != nil {
			t.Fatal(err)
		}

		var saves, refusals atomic.Int32
		var requests sync.WaitGroup
		for range 2 {
			requests.Go(func() {
				err := FinishEdit(t.Context(), client(t, backend), ticket, func(context.Context) error {
					saves.Add(1)
					time.Sleep(time.Second)
					return nil
				})
				if errors.Is(err, pawl.ErrNotHeld) {
					refusals.Add(1)
				}
			})
		}
		requests.Wait()
		if saves.Load() != 1 || refusals.Load() != 1 {
			t.Errorf("VIOLATION: %d saves and %d refusals, want one of each", saves.Load(), refusals.Load())
		}
	})
}

func TestAbandonedEditExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := client(t, memlock.New())
		ticket, err := BeginEdit(t.Context(), locks, "7", "ann")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Minute)
		err = FinishEdit(t.Context(), locks, ticket, func(context.Context) error {
			t.Error("VIOLATION: saved without the lock")
			return nil
		})
		if !errors.Is(err, pawl.ErrNotHeld) {
			t.Errorf("got %v, want ErrNotHeld", err)
		}
	})
}

func TestMaxHoldOfTheSecondClientCountsFromAttach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		ticket, err := BeginEdit(t.Context(), client(t, backend), "7", "ann")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		attached := time.Now()
		bounded := client(t, backend).With(pawl.Options{MaxHold: time.Minute})
		err = FinishEdit(t.Context(), bounded, ticket, func(ctx context.Context) error {
			<-ctx.Done()
			return context.Cause(ctx)
		})
		if held := time.Since(attached); !errors.Is(err, pawl.ErrLost) || held != time.Minute {
			t.Errorf("VIOLATION: %v after %v, want ErrLost after a minute", err, held)
		}
	})
}
