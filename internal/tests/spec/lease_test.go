package spec

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestLeaseContextEndsWithItsParent(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		charged := make(chan error, 1)
		h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			lease, err := locks.Mutex("cart:" + r.PathValue("id")).Lock(r.Context())
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			defer lease.Unlock()
			ctx := lease.Context(r.Context())
			select {
			case <-ctx.Done():
				charged <- context.Cause(ctx)
			case <-time.After(time.Minute):
				charged <- nil
			}
		})
		ctx, hangUp := context.WithCancel(t.Context())
		r := httptest.NewRequest("POST", "/", nil).WithContext(ctx)
		r.SetPathValue("id", "9")
		time.AfterFunc(time.Second, hangUp)
		h.ServeHTTP(httptest.NewRecorder(), r)
		wantIs(t, <-charged, context.Canceled)
		i, _ := locks.Inspect(t.Context(), "cart:9")
		want(t, "holders", len(i.Holders), 0)
	})
}

func TestLossIsReportedByDoDoneAndUnlock(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		err := locks.Mutex("x").Do(t.Context(), func(ctx context.Context) error {
			backend.Expire("x")
			return nil // deaf
		})
		wantIs(t, err, pawl.ErrLost)

		work := func() error {
			lease, err := locks.Mutex("x").Lock(t.Context())
			if err != nil {
				return err
			}
			defer lease.Unlock()
			time.AfterFunc(time.Second, func() { backend.Expire("x") })
			for {
				select {
				case <-lease.Done():
					return lease.Err()
				case <-time.After(300 * time.Millisecond):
				}
			}
		}
		wantIs(t, work(), pawl.ErrLost)

		tail := func() error {
			lease, err := locks.Mutex("x").Lock(t.Context())
			if err != nil {
				return err
			}
			defer lease.Unlock()
			backend.Expire("x")
			return lease.Unlock()
		}
		wantIs(t, tail(), pawl.ErrLost)

		// the backend is gone for good: lost before the TTL is over, by our own clock
		lease, err := locks.Mutex("y").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		backend.Break(io.ErrUnexpectedEOF)
		<-lease.Done()
		if d := time.Since(start); d >= 30*time.Second {
			t.Errorf("told after %v", d)
		}
		wantIs(t, lease.Err(), pawl.ErrLost, io.ErrUnexpectedEOF)
		backend.Break(nil)
		lease.Unlock()
	})
}

func TestLeaseContextEndsAtUnlock(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		lease, _ := locks.Mutex("feed").Lock(t.Context())
		got := make(chan error)
		go func(ctx context.Context) { <-ctx.Done(); got <- context.Cause(ctx) }(lease.Context(t.Context()))
		time.Sleep(time.Minute)
		lease.Unlock()
		wantIs(t, <-got, pawl.ErrNotHeld)
		// detached on purpose: keeps values, loses the end; a nested Lock is then an ordinary contender
		lease, _ = locks.Mutex("feed").Lock(t.Context())
		loose := context.WithoutCancel(lease.Context(t.Context()))
		lease.Unlock()
		again, err := locks.Mutex("feed").Lock(loose)
		if err != nil {
			t.Fatal(err)
		}
		want(t, "fresh hold", again.Token() > lease.Token(), true)
		again.Unlock()
	})
}

// Wanted must not hide it.
func TestLossThatIsSignalledBeforeTheGrantCounts(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		wire.next("Try", fault{After: 10 * time.Millisecond})
		mine := t.lock(t.Context(), a.Mutex("x"))
		theirs := t.lock(t.Context(), b.Mutex("x")) // a's hold is wanted
		t.store.Expire("x")                         // and lost
		defer func() { t.got(theirs).Unlock() }()
		time.Sleep(10 * time.Millisecond)
		l := t.got(mine)
		wantIs(t, l.Err(), pawl.ErrLost)
		l.Unlock()
	})
}
