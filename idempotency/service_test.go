package idempotency

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// service is a handler whose replicas share a backend and a log.
type service struct {
	t       *testing.T
	backend *memlock.Driver
	opts    Options
	handle  func(w http.ResponseWriter, r *http.Request, run int) // run counts from 1
	runs    atomic.Int32
	log     logBuffer
}

func newService(t *testing.T) *service {
	s := &service{t: t, backend: memlock.New(), handle: charge}
	t.Cleanup(func() { s.backend.Close() })
	return s
}

// inFakeTime runs a subtest with a new service.
func inFakeTime(t *testing.T, name string, test func(*testing.T, *service)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newService(t)) })
	})
}

func charge(w http.ResponseWriter, _ *http.Request, run int) {
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, "charge ", run)
}

// replica is one process of a service.
type replica struct {
	http.Handler
	locks *pawl.Client
}

func (s *service) replica() replica { return s.replicaOn(s.backend.Share()) }

func (s *service) replicaOn(d driver.Driver) replica {
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&s.log, nil))})
	s.t.Cleanup(func() { locks.Close() })
	wrap, err := Middleware(locks, func(r *http.Request) string { return r.Header.Get("User") }, &s.opts)
	if err != nil {
		s.t.Fatal(err)
	}
	return replica{wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.handle(w, r, int(s.runs.Add(1)))
	})), locks}
}

func (s *service) wantRuns(want int32) {
	s.t.Helper()
	if got := s.runs.Load(); got > want {
		s.t.Errorf("VIOLATION: the handler ran %d times, want %d", got, want)
	} else if got < want {
		s.t.Errorf("the handler ran %d times, want %d", got, want)
	}
}

func (s *service) wantLog(text string) {
	s.t.Helper()
	if log := s.log.String(); !strings.Contains(log, text) {
		s.t.Errorf("the log lacks %q:\n%s", text, log)
	}
}

// want serves r and checks the beginning of the response's summary.
func (s *service) want(h http.Handler, r *http.Request, want string) *httptest.ResponseRecorder {
	s.t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if got := summary(w.Code, w.Header(), w.Body.Bytes()); !strings.HasPrefix(got, want) {
		s.t.Errorf("%s %s: got %.200q, want %.200q", r.Method, r.URL, got, want)
	}
	return w
}

// start is want in the background. It returns when the request is blocked, with a function that waits for its end.
func (s *service) start(h http.Handler, r *http.Request, want string) (wait func()) {
	var wg sync.WaitGroup
	wg.Go(func() { s.want(h, r, want) })
	synctest.Wait()
	return wg.Wait
}

// summary is "201 charge 1", "replay 201 charge 1" or "409 problem: DETAIL".
func summary(status int, header http.Header, body []byte) string {
	text := fmt.Sprintf("%d %s", status, body)
	var p struct {
		Title, Detail string
		Status        int
	}
	if header.Get("Content-Type") == "application/problem+json" && json.Unmarshal(body, &p) == nil &&
		p.Status == status && p.Title != "" {
		text = fmt.Sprintf("%d problem: %s", status, p.Detail)
	}
	if header.Get("Idempotent-Replayed") == "true" {
		return "replay " + text
	}
	return text
}

func newRequest(method, target, body string) *http.Request {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header.Set("User", "ann")
	r.Header.Set(keyHeader, "k")
	return r
}

// post returns the usual request. header has pairs of a name and a value.
func post(header ...string) *http.Request {
	r := newRequest("POST", "/charges", "amount=10")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

// cancellable returns the usual request and a function that disconnects its client.
func cancellable() (*http.Request, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	return post().WithContext(ctx), cancel
}

type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}
