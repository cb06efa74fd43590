//go:build unix

package conda

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// etagOf returns the ETag of the object that r is for, or "".
func etagOf(t *testing.T, s *s3test.Server, r *http.Request) string {
	head := httptest.NewRequest(http.MethodHead, r.URL.Path, nil)
	head.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	return forward(t, s, head).Header().Get("ETag")
}

// testCreatesNotAtomic has a proxy that evaluates If-None-Match when the headers arrive, and then writes without it.
func testCreatesNotAtomic(t *testing.T, s *s3test.Server) {
	for _, mayDelete := range []bool{true, false} {
		var raced atomic.Int32
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodDelete && !mayDelete {
				return respond(w, http.StatusForbidden, "AccessDenied")
			}
			if r.Header.Get("If-None-Match") == "" || etagOf(t, s, r) != "" {
				return false
			}
			// Even on a slow machine, the first create of the race is not applied before the second has been checked.
			if strings.Contains(r.URL.Path, "/_probe-create-") && raced.Add(1) == 1 {
				testkit.Eventually(t, "a concurrent create", func() bool { return raced.Load() > 1 })
			}
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			r.Header.Del("If-None-Match")
			return false
		})
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: fmt.Sprint("creates-", mayDelete)})
		if err := cycle(t, d, "a"); err == nil {
			t.Error("VIOLATION: a lock was granted by a server on which two concurrent creates succeed")
		} else if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "concurrent creates") {
			t.Error(err)
		}
	}
}

// testProbeObjects checks that the probes leave no object with a random name, and change none of an application's.
func testProbeObjects(t *testing.T, s *s3test.Server) {
	if err := newDriver(t, s.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "left"}).Probe(t.Context()); err != nil {
		t.Fatal(err)
	}
	if keys := s.Keys(t, "left/"); len(keys) != 1 {
		t.Errorf("the probe has left %v", keys)
	}

	const content = "the application's"
	client := s3test.Client(t, s.Addr, s3test.Admin, s3test.Secret)
	object := "taken/data"
	if _, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(s3test.Bucket), Key: &object,
		Body: strings.NewReader(content)}); err != nil {
		t.Fatal(err)
	}
	addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool { // It has whichever name the probe chooses.
		if strings.Contains(r.URL.Path, "/_probe-") && !strings.Contains(r.URL.Path, "-create-") {
			r.URL.Path = "/" + s3test.Bucket + "/" + object
		}
		return false
	})
	err := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "taken"}).Probe(t.Context())
	if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), "choose another path") {
		t.Errorf("the probe of an application's object: %v", err)
	}
	out, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: new(s3test.Bucket), Key: &object})
	if err != nil {
		t.Fatal(err)
	}
	defer out.Body.Close()
	if data, _ := io.ReadAll(out.Body); string(data) != content {
		t.Errorf("VIOLATION: the application's object is now %s", data)
	}
}

// testTwoStepDelete has a proxy that evaluates the condition of a delete, lets a TryLock run, and then deletes without it.
func testTwoStepDelete(t *testing.T, s *s3test.Server) {
	direct := newDriver(t, s.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "two-step", Retention: -1})
	if err := cycle(t, direct, "a"); err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(direct)
	defer locks.Close()
	var deletes atomic.Int32
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodDelete || !strings.HasSuffix(r.URL.Path, ".pawl") {
			return false
		}
		if etagOf(t, s, r) != r.Header.Get("If-Match") {
			return respond(w, http.StatusPreconditionFailed, "PreconditionFailed")
		}
		if l, err := locks.Mutex("a").TryLock(t.Context()); err == nil {
			t.Error("VIOLATION: a lock was granted while its object was being deleted")
			l.Unlock()
		}
		deletes.Add(1)
		r.Header.Del("If-Match")
		return false
	})
	sweeper := newDriver(t, addr, s3test.Admin, s3test.Secret,
		s3lock.Options{Path: "two-step", Skew: 100 * time.Millisecond, Retention: time.Second})
	testkit.Eventually(t, "cleanup deletes the record", func() bool {
		time.Sleep(200 * time.Millisecond)
		sweeper.Sweep(t.Context())
		return deletes.Load() > 0 && len(s.Keys(t, "two-step/a.pawl")) == 0
	})
	if err := cycle(t, direct, "a"); err != nil {
		t.Error(err)
	}
}
