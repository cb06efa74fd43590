//go:build unix

package s3test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
)

// StartQueue starts a proxy that passes the writes of each object to the server one at a time, and returns its address.
//
// SeaweedFS makes a write that meets another one sleep for a second or more, which exceeds the timeouts of tests with
// contention. Behind the proxy the server still evaluates every condition, but a test does not show that it does so
// atomically.
func (s *Server) StartQueue() (addr string) {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Addr})
	forward.Transport = transport
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	var objects sync.Map
	p := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			// A client that vanishes in the middle of its body must not block the object.
			body, err := io.ReadAll(r.Body)
			if err != nil {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			mu, _ := objects.LoadOrStore(r.URL.Path, new(sync.Mutex))
			mu.(*sync.Mutex).Lock()
			defer mu.(*sync.Mutex).Unlock()
			// The write goes on when its client is gone, as it would without the proxy.
			ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
			defer cancel()
			r = r.WithContext(ctx)
		}
		forward.ServeHTTP(w, r)
	}))
	s.t.Cleanup(func() {
		p.Close()
		transport.CloseIdleConnections()
	})
	return p.Listener.Addr().String()
}
