package s3lock_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/s3lock"
)

// A firewall forgets all idle connections. Only the first request may wait for one. The server has no objects.
func TestDeadIdleConnectionsCostOneRequest(t *testing.T) {
	const idle = 8
	var opened sync.WaitGroup
	var forgotten sync.Map
	var dropped atomic.Bool
	var silent atomic.Int32
	timedOut, timeOut := context.WithCancel(t.Context())
	opened.Add(idle)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !dropped.Load() {
			forgotten.Store(r.RemoteAddr, true)
			opened.Done()
			opened.Wait()
		} else if _, ok := forgotten.Load(r.RemoteAddr); ok && silent.Add(1) == 1 {
			time.Sleep(600 * time.Millisecond)
			timeOut()
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
	}))
	defer server.Close()
	transport := &http.Transport{MaxIdleConnsPerHost: idle}
	defer transport.CloseIdleConnections()
	d := s3lock.New(s3.New(s3.Options{BaseEndpoint: &server.URL, UsePathStyle: true, Region: "us-east-1",
		Credentials: aws.AnonymousCredentials{}, HTTPClient: &http.Client{Transport: transport}}), "bucket", nil)
	defer d.Close()
	var reads sync.WaitGroup
	for i := range idle {
		reads.Go(func() { d.Inspect(t.Context(), fmt.Sprint(i)) })
	}
	reads.Wait()

	dropped.Store(true)
	if _, err := d.Inspect(timedOut, "x"); err == nil {
		t.Fatal("a read on a dead connection has succeeded")
	}
	if _, err := d.Inspect(t.Context(), "x"); err != nil || silent.Load() != 1 {
		t.Errorf("the next read: %v, after %d requests on dead connections", err, silent.Load())
	}
}
