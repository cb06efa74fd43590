package loadtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// HTTPServer applies a [Model] and the faults to the requests for a handler, which is a model of a server or a proxy to
// a real one. Its connections are in memory, so it works in fake time. It speaks HTTP/1.1 and HTTP/2, without TLS.
type HTTPServer struct {
	model    *Model
	handler  http.Handler
	listener *pipeListener

	mu    sync.Mutex
	fault Fault               // "": none
	hit   map[string]bool     // the paths that have had their one failure of that fault
	conns map[net.Conn]func() // each with the function that counts its end
}

// StartHTTP starts a server that stops at the end of the test.
func StartHTTP(t testing.TB, m *Model, h http.Handler) *HTTPServer {
	s := &HTTPServer{model: m, handler: h, hit: map[string]bool{}, conns: map[net.Conn]func(){},
		listener: &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}}
	server := &http.Server{Handler: http.HandlerFunc(s.serve), ConnState: s.countConnection,
		Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(s.listener)
	t.Cleanup(func() {
		server.Close()
		s.closeConnections()
	})
	return s
}

// Backend returns the backend whose clients come from open. They must connect with [HTTPServer.Dial].
func (s *HTTPServer) Backend(open func() Client) Backend {
	disconnect := func() (end func()) {
		defer s.closeConnections()
		return s.begin(Disconnect)
	}
	return Backend{Open: open, Disconnect: disconnect, Refuse: func() func() { return s.begin(Refusal) }, http: s}
}

// Dial is a DialContext for an http.Transport. It ignores the address.
func (s *HTTPServer) Dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	s.mu.Lock()
	refused := s.fault == Disconnect
	s.conns[server] = s.model.Connect()
	s.mu.Unlock()
	if refused {
		server.Close()
	}
	select {
	case s.listener.conns <- server:
		return client, nil
	case <-s.listener.closed:
		return nil, net.ErrClosed
	}
}

// HTTP2Client returns a client with a connection of its own, which it checks with pings as kubelock.InCluster does.
func (s *HTTPServer) HTTP2Client() *http.Client {
	transport := &http.Transport{DialContext: s.Dial, Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	return &http.Client{Transport: transport}
}

func (s *HTTPServer) countConnection(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if disconnect := s.conns[c]; disconnect != nil && state == http.StateClosed {
		disconnect()
		delete(s.conns, c)
	}
}

func (s *HTTPServer) closeConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.Close()
	}
}

func (s *HTTPServer) begin(f Fault) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault, s.hit = f, map[string]bool{}
	return func() { s.begin("") }
}

// faultFor returns the fault that affects r, or "".
func (s *HTTPServer) faultFor(r *http.Request) Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Method == http.MethodGet && s.fault != Throttle {
		return ""
	}
	if s.fault != Refusal && s.hit[r.URL.Path] {
		return ""
	}
	s.hit[r.URL.Path] = true
	return s.fault
}

// serve drops a request whose sender leaves before it is served, as an API server does. It has used capacity all the same.
func (s *HTTPServer) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body) // Over HTTP/1.1, the context reports a closed connection only after that.
	if err != nil {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	fault := s.faultFor(r)
	if !task.Sleep(r.Context(), time.Until(s.model.Request())) {
		return
	}
	switch fault {
	case Throttle:
		w.Header().Set("Retry-After", fmt.Sprint(RetryAfter.Seconds()))
		w.WriteHeader(http.StatusTooManyRequests)
	case Refusal:
		w.WriteHeader(http.StatusInternalServerError)
	case LostRequest:
		<-r.Context().Done()
	case LostResponse:
		s.handler.ServeHTTP(httptest.NewRecorder(), r)
		<-r.Context().Done()
	default:
		s.handler.ServeHTTP(w, r)
	}
}

// pipeListener accepts the connections of [HTTPServer.Dial].
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, errors.New("the server has stopped")
	}
}

// Close must be called only once, as http.Server does.
func (l *pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
