package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/s3lock"
)

func init() {
	laterDrivers["kubernetes"] = openKubernetes
	laterDrivers["s3"] = func(ctx context.Context, url string) (driver.Driver, error) { return s3lock.Open(ctx, url, nil) }
}

// openKubernetes connects to the address "SERVER CA-FILE TOKEN NAMESPACE".
func openKubernetes(_ context.Context, address string) (driver.Driver, error) {
	f := strings.Fields(address)
	ca, err := os.ReadFile(f[1])
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	return kubelock.New(&http.Client{Transport: bearer{f[2], transport}}, f[0], kubelock.Options{Namespace: f[3]})
}

// bearer adds a token to requests.
type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(req)
}
