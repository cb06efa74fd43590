package kubelock

import (
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// All requests share one connection, which becomes silent while a new one would work. The server is a model without
// Leases. Package records tests that a lease survives the delay.
func TestInClusterLeavesASilentServer(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"details":{"kind":"leases"}}`)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	proxy := testkit.StartProxy(t, s.Listener.Addr().String())
	dir := t.TempDir()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	for name, content := range map[string][]byte{"ca.crt": ca, "token": []byte("secret")} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	host, port, _ := net.SplitHostPort(proxy.Addr)
	d, err := inCluster(host, port, dir, Options{Namespace: "jobs"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := d.Inspect(t.Context(), "x"); err != nil {
		t.Fatal(err)
	}

	proxy.Forget()
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // as a renewal
		_, err := d.Inspect(ctx, "x")
		cancel()
		if err == nil {
			break
		}
		if attempt == 5 { // A lease of the default TTL has time for that many.
			t.Fatalf("attempt %d: %v", attempt, err)
		}
	}
	proxy.Block(testkit.Up, true)
	testkit.Returns(t, "Close", func() { d.Close() })
}
