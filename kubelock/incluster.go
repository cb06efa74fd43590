package kubelock

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// InCluster returns a driver that uses the pod's service account, and follows the rotation of its token. It sends no
// request. Outside a pod it returns an error that matches driver.ErrInvalid.
func InCluster(o Options) (*Driver, error) {
	return inCluster(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"), serviceAccountDir, o)
}

func inCluster(host, port, dir string, o Options) (*Driver, error) {
	if host == "" || port == "" {
		return nil, invalid("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set: outside a pod, use New")
	}
	files := map[string][]byte{}
	for _, name := range []string{"token", "ca.crt", "namespace"} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && (name != "namespace" || o.Namespace == "") {
			return nil, invalid("%v: set automountServiceAccountToken to true", err)
		}
		files[name] = content
	}
	if o.Namespace == "" {
		o.Namespace = strings.TrimSpace(string(files["namespace"]))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(files["ca.crt"]) {
		return nil, invalid("%s contains no certificate", filepath.Join(dir, "ca.crt"))
	}
	transport := &http.Transport{
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		DialContext:         (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSHandshakeTimeout: 10 * time.Second,
		IdleConnTimeout:     90 * time.Second,
		ForceAttemptHTTP2:   true,
		// All requests share one connection, so a dead one must be found well within a TTL.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second},
	}
	d, err := New(&http.Client{Transport: bearer{filepath.Join(dir, "token"), transport}}, net.JoinHostPort(host, port), o)
	if err == nil {
		d.closed = transport.CloseIdleConnections
	}
	return d, err
}

// bearer authenticates each request with the current content of a token file, which the kubelet replaces atomically.
// The file is in memory, so reading it costs little beside a request.
type bearer struct {
	file string
	next http.RoundTripper
}

func (b bearer) RoundTrip(req *http.Request) (*http.Response, error) {
	token, err := os.ReadFile(b.file)
	if err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, fmt.Errorf("read the service account's token: %w (%w)", err, driver.ErrNotDone)
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return b.next.RoundTrip(req)
}
