package main

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// addHTTPProxy puts a proxy before the only address of s, and lets s.setClock shift the Date header of its responses.
// That header is the only server clock that kubelock and s3lock read, and the shim has no effect on a Go program.
// The proxy also implements s.deny.
// config is nil for plain HTTP; otherwise it has the server's certificate, and trusts it.
func addHTTPProxy(t testing.TB, s *servers, config *tls.Config) {
	var offset atomic.Int64
	target := &url.URL{Scheme: "http", Host: s.addrs[0]}
	if config != nil {
		target.Scheme = "https"
	}
	transport := &http.Transport{TLSClientConfig: config.Clone(), MaxIdleConnsPerHost: 64, DisableCompression: true}
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport, forward.ErrorLog = transport, log.New(io.Discard, "", 0)
	forward.ModifyResponse = func(r *http.Response) error {
		date, err := http.ParseTime(r.Header.Get("Date"))
		r.Header.Set("Date", date.Add(time.Duration(offset.Load())).Format(http.TimeFormat))
		return err
	}
	proxy := httptest.NewUnstartedServer(withoutCredentials(s, forward))
	proxy.Config.ErrorLog = forward.ErrorLog
	if config != nil {
		proxy.TLS, proxy.EnableHTTP2 = config, true
		proxy.StartTLS()
	} else {
		proxy.Start()
	}
	t.Cleanup(func() {
		proxy.CloseClientConnections()
		proxy.Close()
		transport.CloseIdleConnections()
	})
	s.addrs[0] = proxy.Listener.Addr().String()
	s.url = strings.Replace(s.url, target.Host, s.addrs[0], 1)
	s.setClock = func(to time.Duration) error {
		offset.Store(int64(to))
		return nil
	}
}
