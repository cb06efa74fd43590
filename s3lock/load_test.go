package s3lock

import (
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
)

// The server is a model. The client is that of Open, over HTTP/1.1 as with Amazon S3.
func TestLoadLevelsOff(t *testing.T) {
	start := func(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
		server := loadtest.StartHTTP(t, m, &bucketModel{objects: map[string][]byte{}})
		return server.Backend(func() loadtest.Client { return loadtest.Pawl(t, driverFor(t, server)) })
	}
	// Refusals cost the most requests, about 16. While connections are closed, each of about eight attempts opens one.
	loadtest.Run(t, loadtest.Harness{Start: start, Bubble: synctest.Test, Period: 20 * time.Second,
		Faults: slices.Concat(loadtest.Faults, loadtest.HTTPFaults), Requests: 20, Connections: 10})
}

func driverFor(t *testing.T, server *loadtest.HTTPServer) *Driver {
	target, err := parseURL("s3://id:secret@bucket/locks?endpoint=http://s3.invalid", Options{})
	if err != nil {
		t.Fatal(err)
	}
	client, _, err := target.newClient(aws.Config{})
	if err != nil {
		t.Fatal(err)
	}
	transport := client.Options().HTTPClient.(*http.Client).Transport.(*http.Transport)
	transport.DialContext, transport.Proxy = server.Dial, nil
	return New(client, target.bucket, &Options{Logger: slog.New(slog.DiscardHandler)})
}

// bucketModel is a model of a bucket with conditional writes. It lists no objects.
type bucketModel struct {
	mu      sync.Mutex
	objects map[string][]byte
}

func etagOf(data []byte) string { return fmt.Sprintf(`"%x"`, sha256.Sum256(data)) }

func (m *bucketModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, exists := m.objects[r.URL.Path]
	ifMatch := r.Header.Get("If-Match")
	switch {
	case r.URL.Query().Has("list-type"):
		io.WriteString(w, "<ListBucketResult></ListBucketResult>")
	case !exists && (r.Method == http.MethodGet || ifMatch != ""):
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, "<Error><Code>NoSuchKey</Code></Error>")
	case exists && r.Header.Get("If-None-Match") == "*", ifMatch != "" && ifMatch != etagOf(data):
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodGet:
		w.Header().Set("ETag", etagOf(data))
		w.Write(data)
	case r.Method == http.MethodPut:
		data, _ = io.ReadAll(r.Body) // It is in memory.
		m.objects[r.URL.Path] = data
		w.Header().Set("ETag", etagOf(data))
	case r.Method == http.MethodDelete:
		delete(m.objects, r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	}
}
