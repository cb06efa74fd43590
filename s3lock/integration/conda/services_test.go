//go:build unix

package conda

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// These tests are models of services that cannot run here: a proxy before SeaweedFS adds one documented rule.

// R2 allows one write per second to an object, and responds to others with 429.
func testOneWritePerSecond(t *testing.T, s *s3test.Server) {
	t.Parallel()
	start := func(path string, change func(*http.Request)) *s3lock.Driver {
		var mu sync.Mutex
		written := map[string]time.Time{}
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			mu.Lock()
			defer mu.Unlock()
			if r.Method == http.MethodGet {
				return false
			}
			if time.Since(written[r.URL.Path]) < time.Second {
				return respond(w, http.StatusTooManyRequests, "TooManyRequests")
			}
			written[r.URL.Path] = time.Now()
			change(r)
			return false
		})
		return newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: path, Retention: -1})
	}
	d := start("one-per-second", func(*http.Request) {})
	for range 2 {
		if err := cycle(t, d, "a"); err != nil {
			t.Fatal(err)
		}
	}
	d = start("one-per-second-unconditional", func(r *http.Request) { r.Header.Del("If-Match") })
	if err := cycle(t, d, "a"); err == nil {
		t.Error("VIOLATION: a lock was granted by a server that throttles writes, and ignores If-Match")
	} else if !errors.Is(err, pawl.ErrInvalid) {
		t.Error(err)
	}
}

// Ceph enforces If-Match, but matches only an ETag without its quotes.
func testUnquotedETags(t *testing.T, s *s3test.Server) {
	for name, enforced := range map[string]bool{"enforced": true, "ignored": false} {
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			switch etag := r.Header.Get("If-Match"); {
			case strings.Contains(etag, `"`):
				return respond(w, http.StatusPreconditionFailed, "PreconditionFailed")
			case etag != "" && enforced:
				r.Header.Set("If-Match", `"`+etag+`"`)
			default:
				r.Header.Del("If-Match")
			}
			return false
		})
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "unquoted-" + name})
		err := cycle(t, d, "a")
		switch {
		case !enforced && err == nil:
			t.Error("VIOLATION: a lock was granted by a server that ignores the only form of If-Match that it accepts")
		case !enforced && !errors.Is(err, pawl.ErrInvalid), enforced && err != nil:
			t.Errorf("%s: %v", name, err)
		case enforced:
			if found := d.Examine(t.Context(), time.Minute); worst(found) != driver.Fine {
				t.Errorf("Examine finds %v", found)
			}
		}
	}
}

// A bucket policy can deny every write that lacks the encryption headers.
func testRequiredEncryption(t *testing.T, s *s3test.Server) {
	const algorithm, key = "X-Amz-Server-Side-Encryption", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && (r.Header.Get(algorithm) != "aws:kms" || r.Header.Get(key) != "alias/locks") {
			return respond(w, http.StatusForbidden, "AccessDenied")
		}
		r.Header.Del(algorithm) // SeaweedFS has no key service here.
		r.Header.Del(key)
		return false
	})
	run := func(parameters string) error {
		url := fmt.Sprintf("s3://%s:%s@%s/encrypted?endpoint=http://%s%s", s3test.Admin, s3test.Secret, s3test.Bucket, addr,
			parameters)
		d, err := s3lock.Open(t.Context(), url, nil)
		if err != nil {
			return err
		}
		defer d.Close()
		return cycle(t, d, "a")
	}
	if err := run(""); !errors.Is(err, pawl.ErrDenied) || !strings.Contains(err.Error(), "encryption") {
		t.Errorf("without the headers: %v, want a denial that names encryption", err)
	}
	if err := run("&sse=aws:kms&sse_kms_key_id=alias/locks"); err != nil {
		t.Errorf("with the headers: %v", err)
	}
	for _, parameters := range []string{"&sse=kms", "&sse_kms_key_id=alias/locks", "&sse=AES256&sse_kms_key_id=alias/locks"} {
		if err := run(parameters); !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "aws:kms") {
			t.Errorf("%s: %v, want ErrInvalid with the valid values", parameters, err)
		}
	}
}

// A bucket with a default Object Lock retention requires a checksum with every write.
func testObjectLock(t *testing.T, s *s3test.Server) {
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut {
			return false
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		sum := md5.Sum(body)
		if r.Header.Get("Content-MD5") == base64.StdEncoding.EncodeToString(sum[:]) {
			return false
		}
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is required "+
			"for Put Object requests with Object Lock parameters</Message></Error>")
		return true
	})
	if err := cycle(t, newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "object-lock"}), "a"); err != nil {
		t.Error(err)
	}
}

// A directory bucket lists only prefixes that end with a slash.
func testDirectoryBucket(t *testing.T, s *s3test.Server) {
	addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
		prefix := r.URL.Query().Get("prefix")
		return prefix != "" && !strings.HasSuffix(prefix, "/") && respond(w, http.StatusBadRequest, "InvalidRequest")
	})
	var d *s3lock.Driver
	for _, prefix := range []string{"other-", "app-"} {
		d = newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "directory", Prefix: prefix, Retention: -1})
		locks := pawl.New(d)
		defer locks.Close()
		lease, err := locks.Mutex(prefix + "name").Lock(timeout(t))
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
	}
	var names []string
	for r, err := range d.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, r.Name)
	}
	if len(names) != 1 || names[0] != "app-name" {
		t.Errorf("List found %q, want only the name under the driver's prefix", names)
	}
}
