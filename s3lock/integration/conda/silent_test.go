//go:build unix

package conda

import (
	"encoding/pem"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// testSilentServer makes the open connections silent while new ones work, and later all of them.
func testSilentServer(t *testing.T, s *s3test.Server) {
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			front := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Addr}))
			front.EnableHTTP2 = http2
			front.StartTLS()
			t.Cleanup(front.Close)
			trustOnly(t, front)
			proxy := testkit.StartProxy(t, front.Listener.Addr().String())
			d, err := s3lock.Open(t.Context(), "s3://"+s3test.Bucket+"/"+pathOf(t)+"?endpoint=https://"+proxy.Addr, nil)
			if err != nil {
				t.Fatal(err)
			}
			var calls sync.WaitGroup
			defer calls.Wait()
			locks := pawl.New(d)
			defer locks.Close()
			lease, err := locks.Mutex("job").Lock(timeout(t))
			if err != nil {
				t.Fatal(err)
			}

			proxy.Forget()
			calls.Go(func() { // Over HTTP/2, these requests keep the one connection from becoming idle.
				for ; lease.Err() == nil; time.Sleep(time.Second) {
					calls.Go(func() { d.Inspect(t.Context(), time.Now().String()) })
				}
			})
			testkit.MustRenew(t, lease)
			proxy.Block(testkit.Up, true)
			testkit.Returns(t, "Close", func() { d.Close() })
		})
	}
}

// trustOnly makes Open trust the certificate of a server, and read no configuration of this machine.
func trustOnly(t *testing.T, server *httptest.Server) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", file)
	t.Setenv("AWS_ACCESS_KEY_ID", s3test.Admin)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.Secret)
	t.Setenv("AWS_SESSION_TOKEN", "")
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_REGION", s3test.Region)
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}
