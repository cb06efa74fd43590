package kubelock

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// fallsSilent is a model of a server that responds to a number of requests, and then to none.
type fallsSilent struct{ responses int }

func (s *fallsSilent) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.responses == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	s.responses--
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestExamineBlamesNoPrivilegeForATimeout(t *testing.T) {
	for responses := range 2 {
		synctest.Test(t, func(t *testing.T) {
			d, err := New(&http.Client{Transport: &fallsSilent{responses}}, "https://kubernetes.invalid", Options{Namespace: "jobs"})
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			for _, f := range d.Examine(t.Context(), time.Minute)[responses:] {
				if f.Level == driver.Fine || !strings.HasPrefix(f.Remedy, "check that the backend") {
					t.Errorf("after %d responses: %+v", responses, f)
				}
			}
		})
	}
}
