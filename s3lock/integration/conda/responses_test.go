//go:build unix

package conda

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

func respond(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	return true
}

func writesLock(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".pawl")
}

// forward passes a request to the server, and returns the response instead of sending it.
func forward(t *testing.T, s *s3test.Server, r *http.Request) *httptest.ResponseRecorder {
	res := httptest.NewRecorder()
	resign(t, r, s.Addr)
	httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Addr}).ServeHTTP(res, r)
	return res
}

// testNotAtomic puts a proxy before the server that evaluates If-Match when the headers arrive, and then writes
// without it, as SeaweedFS 4.09 does.
func testNotAtomic(t *testing.T, s *s3test.Server) {
	var passed atomic.Int32
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		want := r.Header.Get("If-Match")
		if want == "" {
			return false
		}
		head := httptest.NewRequest(http.MethodHead, r.URL.Path, nil)
		head.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		if forward(t, s, head).Header().Get("ETag") != want {
			return respond(w, http.StatusPreconditionFailed, "PreconditionFailed")
		}
		// Even on a slow machine, the first write of the probe is not applied before the second has been checked.
		if !writesLock(r) && passed.Add(1) == 1 {
			testkit.Eventually(t, "a concurrent write", func() bool { return passed.Load() > 1 })
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.Header.Del("If-Match")
		return false
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "not-atomic"})
	if err := cycle(t, d, "a"); err == nil {
		t.Error("VIOLATION: a lock was granted by a server on which two concurrent conditional writes succeed")
	} else if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "concurrent") {
		t.Error(err)
	}
	if found := d.Examine(t.Context(), time.Minute); worst(found) != driver.Failure {
		t.Errorf("Examine finds %v", found)
	}
}

// testCurrentETagRejected has a proxy that changes ETags, as one that compresses does. No lock could be released.
func testCurrentETagRejected(t *testing.T, s *s3test.Server) {
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		return r.Header.Get("If-Match") != "" && respond(w, http.StatusPreconditionFailed, "PreconditionFailed")
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "weak"})
	locks := pawl.New(d).With(pawl.Options{TTL: minTTL})
	defer locks.Close()
	if _, err := locks.Mutex("a").Lock(t.Context()); !errors.Is(err, pawl.ErrInvalid) ||
		!strings.Contains(err.Error(), "current ETag") {
		t.Errorf("got %v, want an error about the ETag", err)
	}
}

func testRedirects(t *testing.T, s *s3test.Server) {
	for _, c := range []struct {
		status             int
		code, region, want string
	}{
		{301, "PermanentRedirect", "eu-west-1", "region to that of the bucket, eu-west-1"},
		{307, "TemporaryRedirect", "eu-west-1", "region to that of the bucket, eu-west-1"},
		{301, "", "", "check the endpoint"},
		{308, "", "", "check the endpoint"},
	} {
		addr := behind(t, s, func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("X-Amz-Bucket-Region", c.region)
			w.Header().Set("Location", "http://"+s.Addr)
			return respond(w, c.status, c.code)
		})
		_, err := s3lock.Open(t.Context(), strings.Replace(s.URL("locks"), s.Addr, addr, 1), nil)
		if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d %s: %v, want %q", c.status, c.code, err, c.want)
		}
	}
}

// testOpenRetries has the responses that S3 tells its clients to retry.
func testOpenRetries(t *testing.T, s *s3test.Server) {
	for status, code := range map[int]string{500: "InternalError", 503: "SlowDown"} {
		var failed atomic.Bool
		addr := behind(t, s, func(w http.ResponseWriter, _ *http.Request) bool {
			return !failed.Swap(true) && respond(w, status, code)
		})
		if d, err := s3lock.Open(t.Context(), strings.Replace(s.URL("locks"), s.Addr, addr, 1), nil); err != nil {
			t.Errorf("after one %s: %v", code, err)
		} else {
			d.Close()
		}
	}
}

// testConflicts rejects every other write in the ways that S3 documents for concurrent requests.
func testConflicts(t *testing.T, s *s3test.Server) {
	for status, code := range map[int]string{404: "NoSuchKey", 409: "ConditionalRequestConflict"} {
		var writes atomic.Int32
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			return writesLock(r) && writes.Add(1)%2 == 1 && respond(w, status, code)
		})
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: code})
		if err := cycle(t, d, "a"); err != nil || writes.Load() != 4 {
			t.Errorf("%s: %v after %d writes, want 4", code, err, writes.Load())
		}
	}
}

// testLostResponse applies the first write and reports a failure. A 412 is what a proxy reports that repeats it.
func testLostResponse(t *testing.T, s *s3test.Server) {
	for status, code := range map[int]string{412: "PreconditionFailed", 500: "InternalError"} {
		var lost atomic.Bool
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			return writesLock(r) && !lost.Swap(true) && forward(t, s, r).Code == http.StatusOK && respond(w, status, code)
		})
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: code})
		locks := pawl.New(d).With(pawl.Options{TTL: time.Hour}) // so that no hold of the first write expires
		defer locks.Close()
		if err := locks.Mutex("a").Do(timeout(t), func(context.Context) error { return nil }); err != nil {
			t.Errorf("%s: %v", code, err)
		}
		if r, err := d.Inspect(t.Context(), "a"); err != nil || len(r.Holds) > 0 {
			t.Errorf("%s: after the release: %v, %v", code, r, err)
		}
	}
}

// testVersioned acquires a name whose current version is a delete marker.
func testVersioned(t *testing.T, s *s3test.Server) {
	client, bucket := s3test.Client(t, s.Addr, s3test.Admin, s3test.Secret), new("versioned")
	if _, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: bucket}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}); err != nil {
		t.Fatal(err)
	}
	d := s3lock.New(client, *bucket, &s3lock.Options{Skew: 100 * time.Millisecond, Retention: time.Second})
	locks := pawl.New(d)
	defer locks.Close()
	token := func() int64 {
		l, err := locks.Mutex("a").Lock(timeout(t))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
		return l.Token()
	}
	before := token()
	testkit.Eventually(t, "cleanup deletes the record", func() bool {
		time.Sleep(200 * time.Millisecond)
		if _, err := d.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: bucket, Key: new("pawl/a.pawl")})
		_, missing := errors.AsType[*types.NoSuchKey](err)
		return missing
	})
	if after := token(); after <= before {
		t.Errorf("VIOLATION: token %d after %d", after, before)
	}
	if found := fmt.Sprint(d.Examine(t.Context(), time.Minute)); !strings.Contains(found, "the bucket is versioned") {
		t.Errorf("Examine finds %s", found)
	}
}

func timeout(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// testProbeOutlastsRequest has a probe that takes longer than the caller waits, as that of a TryLock may on a link with
// high latency. If it began again for each request, none would ever succeed.
func testProbeOutlastsRequest(t *testing.T, s *s3test.Server) {
	ctx, cancel := context.WithCancel(t.Context())
	returned := make(chan struct{})
	var reads atomic.Int32
	addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/_probe") && reads.Add(1) == 1 {
			cancel()
			<-returned
		}
		return false
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "slow", Retention: -1})
	p, err := d.Enter(ctx, driver.Request{Notify: func(driver.Signal) {},
		Hold: driver.Hold{Kind: driver.Exclusive, Name: "a", ID: "a:1", Permits: 1, TTL: time.Hour}})
	if err == nil {
		_, err = p.Try(ctx, 1)
	}
	close(returned)
	if !errors.Is(err, driver.ErrNotDone) {
		t.Errorf("the cancelled request: %v", err)
	}
	if err := cycle(t, d, "a"); err != nil || reads.Load() != 1 {
		t.Errorf("%v after %d probes, want 1", err, reads.Load())
	}
}
