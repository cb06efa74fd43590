package s3lock

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// The server is a model of S3 while it changes its routing, or of a proxy that redirects to a maintenance page.
func TestTemporaryRedirectIsPermanentOnlyAtFirst(t *testing.T) {
	for _, status := range []int{http.StatusTemporaryRedirect, http.StatusFound} {
		var routed atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if !routed.Load() {
				w.WriteHeader(status)
				return
			}
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
		}))
		defer server.Close()
		client := s3.New(s3.Options{BaseEndpoint: &server.URL, UsePathStyle: true, Region: compatibleRegion,
			Credentials: aws.AnonymousCredentials{}, HTTPClient: server.Client()})
		s := newStore(client, "deploy", Options{})
		defer s.life.End()

		if _, err := s.get(t.Context(), "a"); !driverkit.Permanent(err) {
			t.Errorf("%d from an endpoint that has never worked: got %v, want a permanent error", status, err)
		}
		routed.Store(true)
		if _, err := s.get(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		routed.Store(false)
		if _, err := s.get(t.Context(), "a"); err == nil || driverkit.Permanent(err) {
			t.Errorf("%d from an endpoint that has worked: got %v, want an error that is retried", status, err)
		}
		if _, _, err := s.put(t.Context(), "a", "", nil); err == nil || driver.Certain(err) {
			t.Errorf("VIOLATION: a proxy may have forwarded a write before its %d: got %v, want an unknown outcome", status, err)
		}
	}
}
