package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestFollowLeaderOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		candidate, follower := client(t, backend).Election("indexer"), pawl.New(backend)
		defer follower.Close()
		lead := func(address string) *pawl.Lease {
			time.Sleep(5 * time.Second)
			term, err := candidate.Campaign(t.Context(), address)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			return term
		}
		ctx, stop := context.WithCancel(t.Context())
		var seen []string
		var following sync.WaitGroup
		following.Go(func() {
			err := FollowLeader(ctx, follower.Election("indexer"), func(address string) { seen = append(seen, address) })
			if !errors.Is(err, context.Canceled) {
				t.Errorf("FollowLeader: %v, want it to run until it is cancelled", err)
			}
		})

		first := lead("a:80")
		backend.Break(errors.New("connection refused")) // only for the follower
		first.Unlock()
		second := lead("b:80")
		defer second.Unlock()
		backend.Break(nil)
		time.Sleep(5 * time.Second)
		stop()
		following.Wait()
		if want := []string{"", "a:80", "b:80"}; !slices.Equal(seen, want) {
			t.Errorf("saw %q, want %q", seen, want)
		}
	})
}

func TestFollowLeaderReturnsAPermanentError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		backend := memlock.New()
		locks := pawl.New(backend)
		defer locks.Close()
		backend.Break(pawl.ErrDenied)
		if err := FollowLeader(ctx, locks.Election("indexer"), func(string) {}); !errors.Is(err, pawl.ErrDenied) {
			t.Errorf("got %v, want ErrDenied", err)
		}
	})
}
