package recipes

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// post pays order 17 and returns the status code.
func post(locks *pawl.Client, pay func(context.Context, string) error) int {
	r, w := httptest.NewRequest("POST", "/orders/17/pay", nil), httptest.NewRecorder()
	r.SetPathValue("id", "17")
	PayHandler(locks, pay)(w, r)
	return w.Code
}

func succeed(context.Context, string) error { return nil }

func TestOrderIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks, other := pawl.New(backend), pawl.New(backend.Share()) // two replicas
		defer locks.Close()
		defer other.Close()

		lease, err := other.Mutex("order:17").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
		if code := post(locks, succeed); code != http.StatusConflict { // waits 2 s of fake time
			t.Errorf("status %d, want 409", code)
		}
	})
}

func TestBackendIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks := pawl.New(backend)
		defer locks.Close()

		backend.Break(errors.New("connection refused"))
		if code := post(locks, succeed); code != http.StatusServiceUnavailable {
			t.Errorf("status %d, want 503", code)
		}
		backend.Break(nil)
		if code := post(locks, succeed); code != http.StatusNoContent {
			t.Errorf("status %d, want 204", code)
		}
	})
}

func TestLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks := pawl.New(backend)
		defer locks.Close()

		code := post(locks, func(ctx context.Context, order string) error {
			backend.Expire("order:" + order)
			<-ctx.Done()
			return nil // Do reports the loss anyway
		})
		if code != http.StatusInternalServerError {
			t.Errorf("status %d, want 500", code)
		}
	})
}
