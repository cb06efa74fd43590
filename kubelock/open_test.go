package kubelock

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// podModel is a model of what a pod sees: its environment, the files of its service account, and an API server without
// Leases. The tests in integration/conda use a real API server.
type podModel struct {
	mu       sync.Mutex
	requests []string
}

// newPodModel makes Open use a model of a pod in the namespace "own". Reading a namespace gives the status code.
func newPodModel(t *testing.T, status int) *podModel {
	p := &podModel{}
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.requests = append(p.requests, r.Method+" "+r.URL.Path)
		if got := r.Header.Get("Authorization"); got != "Bearer secret" {
			t.Errorf("the request has the credentials %q", got)
		}
		code, kind := http.StatusNotFound, "leases"
		if strings.HasPrefix(r.URL.Path, "/api/v1/namespaces/") {
			code, kind = status, "namespaces"
		}
		w.WriteHeader(code)
		fmt.Fprintf(w, `{"details":{"kind":%q}}`, kind)
	}))
	t.Cleanup(s.Close)
	host, port, _ := net.SplitHostPort(s.Listener.Addr().String())
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)

	original := serviceAccountDir
	t.Cleanup(func() { serviceAccountDir = original })
	serviceAccountDir = t.TempDir()
	for name, content := range map[string][]byte{
		"ca.crt":    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}),
		"namespace": []byte("own\n"),
		"token":     []byte("secret\n"),
	} {
		if err := os.WriteFile(filepath.Join(serviceAccountDir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func (p *podModel) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.requests, want) {
		t.Errorf("got the requests %q, want %q", p.requests, want)
	}
}

func TestOpenUsesTheURLAndTheServiceAccount(t *testing.T) {
	for name, c := range map[string]struct {
		url              string
		status           int
		namespace, lease string
	}{
		"defaults":                {"kubernetes://", http.StatusOK, "own", "x"},
		"options":                 {"kubernetes://jobs?prefix=app-", http.StatusOK, "jobs", "app-x"},
		"may not read namespaces": {"kubernetes://", http.StatusForbidden, "own", "x"},
	} {
		t.Run(name, func(t *testing.T) {
			pod := newPodModel(t, c.status)
			ctx, cancel := context.WithCancel(t.Context())
			d, err := Open(ctx, c.url)
			cancel() // It bounds only Open.
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			if _, err := d.Inspect(t.Context(), "x"); err != nil {
				t.Fatal(err)
			}
			pod.wantRequests(t, "GET /api/v1/namespaces/"+c.namespace,
				"GET /apis/coordination.k8s.io/v1/namespaces/"+c.namespace+"/leases/"+c.lease)
		})
	}
}

func wantOpenError(ctx context.Context, t *testing.T, url string, want error) {
	t.Helper()
	d, err := Open(ctx, url)
	if d != nil || !errors.Is(err, want) {
		t.Errorf("Open returned %v and %v, want only %v", d, err, want)
	}
}

func TestOpenReportsARejectedToken(t *testing.T) {
	newPodModel(t, http.StatusUnauthorized)
	wantOpenError(t.Context(), t, "kubernetes://", driver.ErrDenied)
}

func TestOpenReportsAnUntrustedCertificate(t *testing.T) {
	newPodModel(t, http.StatusOK)
	other, _ := certtest.New(t)
	if err := os.WriteFile(filepath.Join(serviceAccountDir, "ca.crt"), other, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Open(t.Context(), "kubernetes://")
	testkit.WantClass(t, "Open", err, driver.ErrDenied, "certificate authority")
}

func TestOpenReportsAMissingNamespace(t *testing.T) {
	newPodModel(t, http.StatusNotFound)
	wantOpenError(t.Context(), t, "kubernetes://missing", driver.ErrInvalid)
}

func TestOpenChecksItsInputBeforeAnyRequest(t *testing.T) {
	pod := newPodModel(t, http.StatusOK)
	wantOpenError(t.Context(), t, "kubernetes://?skew=5", driver.ErrInvalid)

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	wantOpenError(cancelled, t, "kubernetes://", context.Canceled)

	t.Setenv("KUBERNETES_SERVICE_HOST", "") // outside a pod
	wantOpenError(t.Context(), t, "kubernetes://", driver.ErrInvalid)
	pod.wantRequests(t)
}
