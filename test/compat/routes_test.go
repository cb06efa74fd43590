package compat

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// routesRemain compares what pawl serve responds: status codes, media types, JSON keys and the names of metrics.
func routesRemain(t *testing.T, old, now shell) {
	was, is := startPage(old), startPage(now)
	for _, route := range []string{
		"GET /", "HEAD /", "GET /lock?store=main&name=NAME", "GET /live", "GET /locks.json", "GET /metrics", "GET /healthz",
		"GET /readyz", "GET /page.css", "GET /page.js", "GET /icon.svg", "GET /break?store=main&name=NAME", "POST /break",
	} {
		wantStatus, _ := was.fetch(route)
		if strings.HasPrefix(wantStatus, "404") {
			t.Errorf("the release does not have %s", route)
		}
		if status, _ := is.fetch(route); status != wantStatus {
			t.Errorf("%s: got %s, want %s", route, status, wantStatus)
		}
	}
	// Some keys appear only after a while, such as the time of a renewal that the page has observed.
	missing := jsonKeys(t, was.body("/locks.json"))
	for deadline := time.Now().Add(timeout); len(missing) > 0 && time.Now().Before(deadline); time.Sleep(moment) {
		keys := jsonKeys(t, is.body("/locks.json"))
		missing = slices.DeleteFunc(missing, func(key string) bool { return slices.Contains(keys, key) })
	}
	remain(t, "/locks.json: the key", missing, nil)
	series := regexp.MustCompile(`(?m)^pawl_\w+\{\w+`)
	remain(t, "the metric", series.FindAllString(was.body("/metrics"), -1), series.FindAllString(is.body("/metrics"), -1))
}

// page is a running pawl serve whose backend has one lock.
type page struct {
	t         *testing.T
	url, lock string
}

func startPage(s shell) page {
	addr, err := testkit.FreeAddr()
	must(s.t, err)
	p := page{s.t, "http://" + addr, s.occupy()}
	s.start("serve", "--listen", addr, "main="+s.backend)
	testkit.Eventually(s.t, "the page shows the lock", func() bool {
		resp, err := http.Get(p.url + "/healthz")
		if err != nil {
			return false
		}
		resp.Body.Close()
		return strings.Contains(p.body("/locks.json"), p.lock)
	})
	return p
}

// fetch returns the status code with the media type, and the body unless it is an endless stream.
func (p page) fetch(route string) (status, body string) {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "NAME", p.lock), " ")
	req, err := http.NewRequest(method, p.url+path, nil)
	must(p.t, err)
	resp, err := (&http.Client{Timeout: timeout}).Do(req)
	must(p.t, err)
	defer resp.Body.Close()
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	if media != "text/event-stream" {
		b, err := io.ReadAll(resp.Body)
		must(p.t, err)
		body = string(b)
	}
	return resp.Status + ", " + media, body
}

func (p page) body(path string) string {
	_, body := p.fetch("GET " + path)
	return body
}
