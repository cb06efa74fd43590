package pawl_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// withoutTokens shows every holder without a token, like a leader that uses another library. It sends no notifications.
type withoutTokens struct {
	driver.Driver
	driver.Inspector
}

func (d withoutTokens) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Inspector.Inspect(ctx, name)
	for i := range r.Holds {
		r.Holds[i].Token = 0
	}
	return r, err
}

func TestObserveSeesLeadersWithoutATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		candidates, observer := pawl.New(backend.Share()), pawl.New(withoutTokens{backend, backend})
		defer observer.Close()
		defer candidates.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		term, err := candidates.Election("x").Campaign(ctx, "first")
		if err != nil {
			t.Fatal(err)
		}
		seen := ""
		for leader, err := range observer.Election("x").Observe(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			seen += string(leader.Value) + " "
			if string(leader.Value) == "first" {
				term.Unlock()
				term, _ = candidates.Election("x").Campaign(ctx, "second")
			}
		}
		term.Unlock()
		want(t, "the leaders", seen, "first second ")
	})
}

// A candidate that left the queue after each Options.Wait would be absent for most of the time.
func TestRunTakesOverAtOnceInSpiteOfWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		first, second := pawl.New(backend.Share()), pawl.New(backend.Share())
		defer first.Close()
		defer second.Close()
		term, err := first.Election("x").Campaign(t.Context(), "first")
		if err != nil {
			t.Fatal(err)
		}
		resigns := time.Now().Add(10 * time.Second)
		time.AfterFunc(time.Until(resigns), func() { term.Unlock() })
		impatient := second.With(pawl.Options{Wait: time.Millisecond})
		err = impatient.Election("x").Run(t.Context(), "second", func(context.Context) error {
			want(t, "the time without a leader", time.Since(resigns), time.Duration(0))
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}
