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
