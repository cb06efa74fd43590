package watch

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/memlock"
)

// unlisted is a backend whose listing leaves out an entry that it may not read.
type unlisted struct{ *memlock.Driver }

func (unlisted) List(context.Context, string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		yield(driver.Record{}, driverkit.Incomplete(pawl.ErrDenied))
	}
}

func TestIncompleteListingEndsNoHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(unlisted{memlock.New()})
		defer locks.Close()
		s := &Backend{Client: locks, locks: map[string]*Lock{}, past: map[string][]Past{}}
		s.record(pawl.Info{Name: "stock", Holders: []pawl.Holder{{ID: "a:1"}}}, time.Now(), time.Now())
		time.Sleep(time.Second)

		if _, err := s.list(t.Context()); err != nil || !errors.Is(s.State().LocksMissing(), pawl.ErrDenied) {
			t.Fatalf("the listing has returned %v, and locks are missing because of %v", err, s.State().LocksMissing())
		}
		if past := s.Past("stock"); s.locks["stock"] == nil || len(past) > 0 {
			t.Errorf("the hold has ended: %v", past)
		}
	})
}
