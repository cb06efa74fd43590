package s3lock

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
)

// The server is a model that never responds.
func TestExamineBlamesNoPrivilegeForATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		d := driverFor(t, loadtest.StartHTTP(t, new(loadtest.Model), silent))
		defer d.Close()
		found := d.Examine(t.Context(), time.Minute)
		if len(found) != 1 || !strings.HasPrefix(found[0].Remedy, "check that the backend") {
			t.Errorf("got %+v, want advice on the server", found)
		}
	})
}
