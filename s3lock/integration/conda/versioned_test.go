//go:build unix

package conda

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// testDeleteMarkers uses a model of a versioned bucket of versitygw 1.8: If-None-Match is false for an object that has
// ever existed.
func testDeleteMarkers(t *testing.T, s *s3test.Server) {
	var created sync.Map
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("X-Amz-Version-Id", "1")
		if r.Header.Get("If-None-Match") == "" {
			return false
		}
		_, existed := created.LoadOrStore(r.URL.Path, true)
		return existed && respond(w, http.StatusPreconditionFailed, "PreconditionFailed")
	})
	o := s3lock.Options{Path: pathOf(t), Skew: 100 * time.Millisecond, Retention: time.Second}
	user, sweeper := newDriver(t, addr, s3test.Admin, s3test.Secret, o), newDriver(t, addr, s3test.Admin, s3test.Secret, o)
	if err := cycle(t, user, "a"); err != nil {
		t.Fatal(err)
	}
	record := o.Path + "/a.pawl"
	testkit.Eventually(t, "cleanup finds that it cannot work", func() bool {
		time.Sleep(200 * time.Millisecond)
		_, err := sweeper.Sweep(t.Context())
		if len(s.Keys(t, record)) == 0 {
			t.Fatal("cleanup has deleted a record that cannot be created again")
		}
		return errors.Is(err, errors.ErrUnsupported)
	})
	if err := cycle(t, user, "a"); err != nil {
		t.Fatal(err)
	}

	s.Delete(t, record)
	_, err := pawl.New(user).Mutex("a").TryLock(t.Context())
	if !errors.Is(err, pawl.ErrUnavailable) || !strings.Contains(err.Error(), "delete marker") {
		t.Errorf("after another program has deleted the record: got %v, want the remedy", err)
	}
}
