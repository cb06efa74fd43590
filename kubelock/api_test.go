package kubelock

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// The server is a model of a proxy that has no route while the API server restarts.
func TestMissingRouteIsPermanentOnlyAtFirst(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusFound} {
		var routed atomic.Bool
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if !routed.Load() {
				w.WriteHeader(status)
				return
			}
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"details":{"kind":"leases"}}`)
		}))
		defer s.Close()
		d, err := New(s.Client(), s.URL, Options{Namespace: "jobs"})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()

		if _, err := d.Inspect(t.Context(), "a"); !driverkit.Permanent(err) {
			t.Errorf("%d from a URL that has never worked: got %v, want a permanent error", status, err)
		}
		routed.Store(true)
		if _, err := d.Inspect(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		routed.Store(false)
		if _, err := d.Inspect(t.Context(), "c"); err == nil || driverkit.Permanent(err) {
			t.Errorf("%d from a URL that has worked: got %v, want an error that is retried", status, err)
		}
	}
}
