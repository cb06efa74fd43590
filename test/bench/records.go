package main

import (
	"context"
	"net/url"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// loadOnlyKinds are the backends that are measured only under load.
var loadOnlyKinds = []string{"kubernetes", "s3"}

// testAPIServer is the scheme of a URL that only openDriver understands. pawl's own URL for Kubernetes has no address,
// because a pod finds that in its environment.
const testAPIServer = "kubetest://"

func startKubernetes(s *testkit.Standalone, _ setup) *backend {
	api := kubetest.Start(s)
	addr := strings.TrimPrefix(api.URL, "https://")
	query := url.Values{"ca": {api.CAFile}, "token": {api.Token}}
	return &backend{url: testAPIServer + addr + "?" + query.Encode(), hosts: []string{addr}}
}

func startS3(s *testkit.Standalone, _ setup) *backend {
	server := s3test.Start(s, s3test.Options{})
	addr := server.StartQueue()
	return &backend{url: strings.Replace(server.URL("locks"), server.Addr, addr, 1), hosts: []string{addr}}
}

// openDriver opens a backend by its URL.
func openDriver(ctx context.Context, rawURL string) (driver.Driver, error) {
	if !strings.HasPrefix(rawURL, testAPIServer) {
		return bench.OpenStore(ctx, rawURL)
	}
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, err
	}
	api := kubetest.Server{CAFile: u.Query().Get("ca")}
	return kubelock.New(api.Client(u.Query().Get("token")), "https://"+u.Host,
		kubelock.Options{Namespace: kubetest.Namespace})
}
