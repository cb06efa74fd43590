package idempotency

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// server is a replica behind a real HTTP server.
type server struct {
	*httptest.Server
	t        *testing.T
	requests chan *http.Request // each request as it arrives
	finished chan struct{}      // one value for each request that was served
}

func (s *service) unstartedServer() *server {
	h := s.replica()
	srv := &server{t: s.t, requests: make(chan *http.Request, 10), finished: make(chan struct{}, 10)}
	srv.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		srv.requests <- r
		defer func() { srv.finished <- struct{}{} }()
		h.ServeHTTP(w, r)
	}))
	s.t.Cleanup(srv.Close)
	return srv
}

// dial sends the usual request with the given part of its body.
func (srv *server) dial(body string) net.Conn {
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		srv.t.Fatal(err)
	}
	fmt.Fprint(conn, "POST /charges HTTP/1.1\r\nHost: shop\r\nUser: ann\r\nIdempotency-Key: k\r\n",
		"Content-Length: 9\r\n\r\n", body)
	return conn
}

// want sends the usual request and checks the beginning of the response's summary.
func (srv *server) want(want string) *http.Response {
	srv.t.Helper()
	r, _ := http.NewRequest("POST", srv.URL+"/charges", strings.NewReader("amount=10"))
	r.Header = post().Header
	res, err := srv.Client().Do(r)
	if err != nil {
		srv.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if got := summary(res.StatusCode, res.Header, body); err != nil || !strings.HasPrefix(got, want) {
		srv.t.Errorf("got %.200q, %v; want %q", got, err, want)
	}
	return res
}

func TestDisconnectDuringTheBodyRunsNothing(t *testing.T) {
	srv := newService(t).unstartedServer()
	srv.Start()
	conn := srv.dial("amount=1")
	<-srv.requests
	conn.Close()
	<-srv.finished
	srv.want("201 charge 1")
}

func TestDisconnectDoesNotStopTheHandler(t *testing.T) {
	for name, test := range map[string]struct {
		kibibytes int
		retry     string
	}{
		"buffered response": {1, "replay 200 xxx"},
		"streamed response": {4096, "replay 410 problem"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			srv := s.unstartedServer()
			started := make(chan struct{})
			s.handle = firstRun(func(w http.ResponseWriter, r *http.Request) {
				close(started)
				original := <-srv.requests
				<-original.Context().Done()
				for range test.kibibytes {
					_, err := io.WriteString(w, strings.Repeat("x", 1024))
					if err != nil || r.Context().Err() != nil {
						panic(http.ErrAbortHandler) // as httputil.ReverseProxy does
					}
				}
			})
			srv.Start()
			conn := srv.dial("amount=10")
			<-started
			conn.Close()
			<-srv.finished
			srv.want(test.retry)
			s.wantRuns(1)
		})
	}
}

func TestResponseWriterFeatures(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		t.Run(protocol, func(t *testing.T) {
			s := newService(t)
			s.handle = func(w http.ResponseWriter, r *http.Request, run int) {
				control := http.NewResponseController(w)
				if _, _, err := control.Hijack(); !errors.Is(err, http.ErrNotSupported) {
					t.Errorf("Hijack: %v", err)
				}
				later := time.Now().Add(time.Hour)
				if err := errors.Join(control.SetReadDeadline(later), control.SetWriteDeadline(later)); err != nil {
					t.Error(err)
				}
				w.WriteHeader(http.StatusEarlyHints)
				w.Header().Set("Trailer", "checksum")
				charge(w, r, run)
				w.(http.Flusher).Flush()
				w.Header().Set("Checksum", "declared")
				w.Header().Set(http.TrailerPrefix+"Took", "undeclared")
			}
			srv := s.unstartedServer()
			if protocol == "HTTP/2.0" {
				srv.EnableHTTP2 = true
				srv.StartTLS()
			} else {
				srv.Start()
			}
			for _, want := range []string{"201 charge 1", "replay 201 charge 1"} {
				res := srv.want(want)
				if res.Proto != protocol || res.Trailer.Get("Checksum") != "declared" ||
					res.Trailer.Get("Took") != "undeclared" {
					t.Errorf("%s: %s with the trailers %v", want, res.Proto, res.Trailer)
				}
			}
		})
	}
}
