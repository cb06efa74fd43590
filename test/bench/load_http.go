package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"
)

// This file applies the demand httpRequests. The lock sees only the context that net/http gives a handler. That has no
// deadline, and is cancelled some time after the client has disconnected.

// httpTimeout is how long a client waits for its response.
const httpTimeout = 800 * time.Millisecond

// A service has an HTTP server for each process of a run.
type service struct {
	run      *loadRun
	replicas []*httptest.Server
	client   *http.Client
}

// startService starts the servers on loopback. The caller must close the result.
func (r *loadRun) startService() *service {
	s := &service{run: r, client: &http.Client{Transport: &http.Transport{}, Timeout: httpTimeout}}
	for process := range r.sessions {
		handler := func(w http.ResponseWriter, request *http.Request) { s.handle(request.Context(), w, process) }
		s.replicas = append(s.replicas, httptest.NewServer(http.HandlerFunc(handler)))
	}
	return s
}

// handle works under the lock. If the work is finished, it responds with the index of the call in the log.
func (s *service) handle(ctx context.Context, w http.ResponseWriter, process int) {
	c, err := s.run.call(ctx, ctx, process)
	s.run.recordUnexpected(err)
	finished := c.served
	c.served = false // until the client has the response
	index := s.run.record(c)
	if !finished {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, index)
}

// request is one client of a replica. It marks its call as served if the response arrives in time.
func (s *service) request(ctx context.Context, process int) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.replicas[process].URL, nil)
	if err != nil {
		s.run.recordFailure(err)
		return
	}
	response, err := s.client.Do(request)
	if err != nil { // The client has left.
		return
	}
	defer response.Body.Close()
	var index int
	if _, err := fmt.Fscan(response.Body, &index); err != nil { // The work was not finished, or the client has left.
		return
	}
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	s.run.log.calls[index].served = true
}

// close stops the servers, and waits for their handlers.
func (s *service) close() {
	s.client.CloseIdleConnections()
	for _, replica := range s.replicas {
		replica.Close()
	}
}
