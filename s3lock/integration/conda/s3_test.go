//go:build unix

// Package conda tests s3lock on SeaweedFS. "make test-s3lock" runs it.
package conda

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

var kinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader,
	driver.Once}

// minTTL is also the timeout of a request. The first one of each driver includes the probe.
const minTTL = 3 * time.Second

// policy is that of docs/backends/s3.md. SeaweedFS checks s3:ListBucket against the listed prefix, not against the bucket.
func policy(actions string) string {
	return `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["s3:ListBucket", ` + actions + `], "Resource": "arn:aws:s3:::deploy/locks/*"},
		{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::deploy"}]}`
}

// TestSeaweedFS shares one server, because it takes 15 s to start.
func TestSeaweedFS(t *testing.T) {
	s := s3test.Start(t, s3test.Options{Users: map[string]string{
		"least":  policy(`"s3:GetObject", "s3:PutObject", "s3:DeleteObject"`),
		"reader": policy(`"s3:GetObject"`),
	}})
	for name, test := range map[string]func(*testing.T, *s3test.Server){
		"Conformance": testConformance, "Client": testClient, "Probe": testProbe, "Cleanup": testCleanup,
		"Errors": testErrors, "Responses": testResponses, "Pages": testPages, "Rotation": testRotation,
		"FirstSweepSeeks": testFirstSweepSeeks,
		"Race":            testRace, "NotAtomic": testNotAtomic, "CurrentETagRejected": testCurrentETagRejected,
		"Redirects": testRedirects, "OpenRetries": testOpenRetries, "Conflicts": testConflicts,
		"LostResponse": testLostResponse, "Versioned": testVersioned, "ProbeOutlastsRequest": testProbeOutlastsRequest,
		"CreatesNotAtomic": testCreatesNotAtomic, "ProbeObjects": testProbeObjects, "TwoStepDelete": testTwoStepDelete,
		"OneWritePerSecond": testOneWritePerSecond, "UnquotedETags": testUnquotedETags, "ObjectLock": testObjectLock,
		"RequiredEncryption": testRequiredEncryption, "DirectoryBucket": testDirectoryBucket,
		"DeleteMarkers": testDeleteMarkers, "SilentServer": testSilentServer, "WaiterInAnOutage": testWaiterInAnOutage,
	} {
		t.Run(name, func(t *testing.T) { test(t, s) })
	}
}

func newDriver(t testing.TB, addr, user, secret string, o s3lock.Options) *s3lock.Driver {
	o.Poll = 200 * time.Millisecond
	d := s3lock.New(s3test.Client(t, addr, user, secret), s3test.Bucket, &o)
	t.Cleanup(func() { d.Close() })
	return d
}

// pathOf returns a path for one case. With a shared path, the drivers of all cases would queue at one probe object.
func pathOf(t testing.TB) string { return records.Key(t.Name()) }

// suite returns the functions of a harness.
func suite(t *testing.T, queue string) (open func(testing.TB) driver.Driver, stall func(testing.TB) func()) {
	p := testkit.StartProxy(t, queue)
	open = func(t testing.TB) driver.Driver {
		return newDriver(t, p.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: pathOf(t)})
	}
	return open, func(testing.TB) func() {
		p.Block(testkit.Up, true)
		return func() { p.Block(testkit.Up, false) }
	}
}

func testConformance(t *testing.T, s *s3test.Server) {
	t.Parallel()
	open, stall := suite(t, s.StartQueue())
	drivertest.Run(t, drivertest.Harness{Open: open, Kinds: kinds, Polls: true, WriterFirst: true, Stall: stall,
		MinTTL: minTTL, Secrets: []string{s3test.Secret},
		Delete: func(t testing.TB, name string) { s.Delete(t, pathOf(t)+"/"+records.Key(name)) },
		Denied: func(t testing.TB) driver.Driver {
			return newDriver(t, s.Addr, s3test.Admin, s3test.Secret+"x", s3lock.Options{})
		}})
}

func testClient(t *testing.T, s *s3test.Server) {
	t.Parallel()
	queue := s.StartQueue()
	open, stall := suite(t, queue)
	clienttest.Run(t, clienttest.Harness{Open: open, Kinds: kinds, MinTTL: minTTL, Freeze: stall,
		Slack: 30 * time.Second, FavorsNearClients: true,
		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, queue)
			return newDriver(t, p.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: pathOf(t)}), p
		}})
}

// The server is shared, so a proxy that closes all connections stands for one that is down.
func testWaiterInAnOutage(t *testing.T, s *s3test.Server) {
	t.Parallel()
	p := testkit.StartProxy(t, s.StartQueue())
	cases := clienttest.Cases()
	i := slices.IndexFunc(cases, func(c clienttest.Case) bool { return c.Name == "killed under a waiter" })
	cases[i].Check(t, clienttest.Harness{Kinds: kinds, MinTTL: minTTL, Slack: 30 * time.Second,
		Open: func(t testing.TB) driver.Driver {
			return newDriver(t, p.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: pathOf(t)})
		},
		Kill: func(testing.TB) func() {
			p.Refuse(true)
			p.Cut()
			return func() { p.Refuse(false) }
		}})
}

// behind starts a proxy, and returns its address. intercept may change a request, or respond to it and return true.
func behind(t *testing.T, s *s3test.Server, intercept func(http.ResponseWriter, *http.Request) bool) string {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Addr})
	p := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			resign(t, r, s.Addr)
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(p.Close)
	return p.Listener.Addr().String()
}

func cycle(t *testing.T, d driver.Driver, name string) error {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	return pawl.New(d).Mutex(name).Do(ctx, func(context.Context) error { return nil })
}

func worst(found []driver.Finding) (level driver.Level) {
	for _, f := range found {
		level = max(level, f.Level)
	}
	return level
}

// testRace has drivers write one object at the same time, without the queue that the suites use.
func testRace(t *testing.T, s *s3test.Server) {
	var inside atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		d := newDriver(t, s.Addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "race"})
		wg.Go(func() {
			for range 3 {
				if err := pawl.New(d).Mutex("a").Do(t.Context(), func(context.Context) error {
					if inside.Add(1) > 1 {
						t.Error("VIOLATION: two holders")
					}
					time.Sleep(10 * time.Millisecond)
					inside.Add(-1)
					return nil
				}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func testProbe(t *testing.T, s *s3test.Server) {
	for _, header := range []string{"If-None-Match", "If-Match"} {
		addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool { r.Header.Del(header); return false })
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: header})
		if err := cycle(t, d, "a"); err == nil {
			t.Errorf("VIOLATION: a lock was granted by a server that ignores %s", header)
		} else if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "ignores "+header) {
			t.Errorf("without %s: %v", header, err)
		}
		if found := d.Examine(t.Context(), time.Minute); worst(found) != driver.Failure {
			t.Errorf("without %s, Examine finds %v", header, found)
		}
	}
}

func testCleanup(t *testing.T, s *s3test.Server) {
	o := s3lock.Options{Path: "locks", Skew: 100 * time.Millisecond, Retention: time.Second}
	addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete {
			r.Header.Del("If-Match")
		}
		return false
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, o)
	if err := cycle(t, d, "old"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "cleanup finds that deletes are unconditional", func() bool {
		_, err := d.Sweep(t.Context())
		if len(s.Keys(t, "locks/old.pawl")) != 1 {
			t.Fatal("VIOLATION: a record was deleted without a condition")
		}
		return errors.Is(err, errors.ErrUnsupported)
	})
	d = newDriver(t, s.Addr, "least", s3test.Secret, o)
	testkit.Eventually(t, "the least policy deletes the record", func() bool {
		if _, err := d.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		return len(s.Keys(t, "locks/old.pawl")) == 0
	})
	if err := cycle(t, d, "new"); err != nil {
		t.Error(err)
	}
	if found := d.Examine(t.Context(), time.Minute); worst(found) != driver.Fine {
		t.Errorf("with the least policy, Examine finds %v", found)
	}
}

func testErrors(t *testing.T, s *s3test.Server) {
	for _, c := range []struct {
		old, new string
		kind     error
		want     string
	}{
		{s3test.Secret, s3test.Secret + "x", driver.ErrDenied, "check the access key ID"},
		{"admin:", "nobody:", driver.ErrDenied, "check the access key ID"},
		{"admin:", "reader:", driver.ErrDenied, "allow s3:PutObject"},
		{"@deploy", "@missing", driver.ErrInvalid, "create it"},
		{"@deploy", "@deploy:9000", driver.ErrInvalid, "name of a bucket"},
		{"/locks", "/a/../b", driver.ErrInvalid, "segment"},
		{"?", "?skew=soon&", driver.ErrInvalid, "skew"},
		{"?", "?regoin=x&", driver.ErrInvalid, "unknown parameter"},
		{"http://", "", driver.ErrInvalid, "the endpoint must be"},
	} {
		d, err := s3lock.Open(t.Context(), strings.Replace(s.URL("locks"), c.old, c.new, 1), nil)
		if err == nil {
			err = cycle(t, d, "a")
			d.Close()
		}
		if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), s3test.Secret) {
			t.Errorf("with %q: %v, want %v with %q and without the secret", c.new, err, c.kind, c.want)
		}
	}
}

// testResponses checks that the SDK repeats no write, and that Retry-After delays the next request.
func testResponses(t *testing.T, s *s3test.Server) {
	for _, status := range []int{429, 500, 503} {
		var failedAt atomic.Pointer[time.Time]
		addr := behind(t, s, func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, ".pawl") {
				return false
			}
			if attempt := r.Header.Get("Amz-Sdk-Request"); !strings.HasPrefix(attempt, "attempt=1") {
				t.Errorf("the SDK repeated a request: %q", attempt)
			}
			if r.Method == http.MethodPut && failedAt.CompareAndSwap(nil, new(time.Now())) {
				w.Header().Set("Retry-After", "1")
				w.WriteHeader(status)
				return true
			}
			if at := failedAt.Load(); at != nil && status != 500 && time.Since(*at) < time.Second {
				t.Errorf("a request came %v after a %d with Retry-After: 1", time.Since(*at), status)
			}
			return false
		})
		d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: fmt.Sprint("status", status)})
		if err := cycle(t, d, "a"); err != nil {
			t.Errorf("after a %d: %v", status, err)
		}
	}
}

func testPages(t *testing.T, s *s3test.Server) {
	var pages atomic.Int32
	addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("list-type") {
			pages.Add(1)
			r.URL.RawQuery += "&max-keys=2"
		}
		return false
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "pages", Retention: -1})
	locks := pawl.New(d)
	defer locks.Close()
	for i := range 5 {
		lease, err := locks.Mutex(fmt.Sprint("name", i)).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Unlock()
	}
	names := map[string]bool{}
	for r, err := range d.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		names[r.Name] = true
	}
	if len(names) != 5 || pages.Load() < 3 {
		t.Errorf("List found %v in %d pages, want 5 names in at least 3", names, pages.Load())
	}
}

func testFirstSweepSeeks(t *testing.T, s *s3test.Server) {
	var start atomic.Pointer[string]
	addr := behind(t, s, func(_ http.ResponseWriter, r *http.Request) bool {
		if after := r.URL.Query().Get("start-after"); after != "" {
			start.Store(&after)
		}
		return false
	})
	d := newDriver(t, addr, s3test.Admin, s3test.Secret, s3lock.Options{Path: "seek"})
	for i := 0; start.Load() == nil; i++ { // One new record in 16 starts the sweep.
		if i == 400 {
			t.Fatal("no listing began at a key")
		}
		if err := cycle(t, d, fmt.Sprint("order-", i)); err != nil {
			t.Fatal(err)
		}
	}
	if got := *start.Load(); !strings.HasPrefix(got, "seek/o") {
		t.Errorf("the listing began at %q, want a prefix of a key that was created", got)
	}
}

func testRotation(t *testing.T, s *s3test.Server) {
	ids := []string{"revoked", s3test.Admin}
	var calls atomic.Int32
	o := s3test.Client(t, s.Addr, "", "").Options()
	o.Credentials = aws.NewCredentialsCache(aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: ids[min(calls.Add(1)-1, 1)], SecretAccessKey: s3test.Secret}, nil
	}))
	d := s3lock.New(s3.New(o), s3test.Bucket, nil)
	defer d.Close()
	if err := cycle(t, d, "a"); err != nil {
		t.Errorf("with cached credentials that were replaced: %v", err)
	}
	o.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{}, errors.New("none")
	})
	without := s3lock.New(s3.New(o), s3test.Bucket, nil)
	defer without.Close()
	if err := cycle(t, without, "a"); !errors.Is(err, pawl.ErrDenied) || !strings.Contains(err.Error(), "AWS_ACCESS_KEY_ID") {
		t.Errorf("without credentials: %v", err)
	}
}

// The SDK quotes the output of a credential_process that it cannot parse. No request is sent, so no server is needed.
func TestCredentialProcessOutput(t *testing.T) {
	unused := httptest.NewServer(http.NotFoundHandler())
	defer unused.Close()
	o := s3test.Client(t, unused.Listener.Addr().String(), "", "").Options()
	o.Credentials = aws.NewCredentialsCache(processcreds.NewProvider(
		`echo 'Logged in. {"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "` + s3test.Secret + `"}'`))
	d := s3lock.New(s3.New(o), s3test.Bucket, nil)
	defer d.Close()
	_, err := d.Inspect(t.Context(), "a")
	if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "credential_process") ||
		strings.Contains(err.Error(), s3test.Secret) {
		t.Errorf("%v, want a denial that names credential_process and not the secret", err)
	}
}

// resign signs a request that a proxy has changed.
func resign(t *testing.T, r *http.Request, addr string) {
	r.Host, r.URL.Host = addr, addr
	r.Header.Del("Authorization")
	r.Header["X-Forwarded-For"] = nil
	keys := aws.Credentials{AccessKeyID: s3test.Admin, SecretAccessKey: s3test.Secret}
	signed := r.Clone(r.Context())
	delete(signed.Header, "X-Forwarded-For")
	if err := v4.NewSigner().SignHTTP(r.Context(), keys, signed, r.Header.Get("X-Amz-Content-Sha256"), "s3", s3test.Region,
		time.Now()); err != nil {
		t.Error(err)
	}
	r.Header.Set("Authorization", signed.Header.Get("Authorization"))
	r.Header.Set("X-Amz-Date", signed.Header.Get("X-Amz-Date"))
}
