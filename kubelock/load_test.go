package kubelock

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/loadtest"
)

// The server is a model. test/kubelock repeats the faults of HTTP on a real one.
func TestLoadLevelsOff(t *testing.T) {
	start := func(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
		server := loadtest.StartHTTP(t, m, &leaseModel{leases: map[string]storedLease{}, changed: make(chan struct{})})
		return server.Backend(func() loadtest.Client {
			o := Options{Namespace: "jobs", Logger: slog.New(slog.DiscardHandler)}
			d, err := New(server.HTTP2Client(), "http://kubernetes.invalid", o)
			if err != nil {
				t.Fatal(err)
			}
			return loadtest.Pawl(t, d)
		})
	}
	// Refusals cost the most. A call has time for about eight attempts, each with a read, a write and a cleanup.
	loadtest.Run(t, loadtest.Harness{Start: start, Bubble: synctest.Test, Period: 20 * time.Second,
		Faults: slices.Concat(loadtest.Faults, loadtest.HTTPFaults), Requests: 30, Connections: 10})
}

// leaseModel is a model of the Leases of one namespace. It stores only their metadata, and lists none.
type leaseModel struct {
	mu      sync.Mutex
	leases  map[string]storedLease
	version int
	changed chan struct{} // closed and replaced by each write
}

type storedLease struct {
	Metadata struct {
		Name, ResourceVersion string
		Labels, Annotations   map[string]string
	}
}

func (m *leaseModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	watched, isWatch := strings.CutPrefix(r.URL.Query().Get("fieldSelector"), "metadata.name=")
	switch {
	case isWatch:
		m.watch(w, r, watched)
	case r.Method == http.MethodGet && name == "leases":
		fmt.Fprint(w, "{}")
	case r.Method == http.MethodGet, r.URL.Query().Has("dryRun"):
		l, _ := m.get(name)
		respondWith(w, l)
	default:
		var l storedLease
		json.NewDecoder(r.Body).Decode(&l)
		if r.Method == http.MethodPatch {
			l.Metadata.Name = name
		}
		if m.swap(&l) {
			respondWith(w, l)
		} else {
			w.WriteHeader(http.StatusConflict)
		}
	}
}

func respondWith(w http.ResponseWriter, l storedLease) {
	if l.Metadata.ResourceVersion == "" {
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"details":{"kind":"leases"}}`)
		return
	}
	json.NewEncoder(w).Encode(l)
}

// get returns a Lease, and a channel that the next write of any Lease closes.
func (m *leaseModel) get(name string) (storedLease, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leases[name], m.changed
}

// swap stores l with a new version, unless another version than its own is stored.
func (m *leaseModel) swap(l *storedLease) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leases[l.Metadata.Name].Metadata.ResourceVersion != l.Metadata.ResourceVersion {
		return false
	}
	m.version++
	l.Metadata.ResourceVersion = fmt.Sprint(m.version)
	m.leases[l.Metadata.Name] = *l
	close(m.changed)
	m.changed = make(chan struct{})
	return true
}

func (m *leaseModel) watch(w http.ResponseWriter, r *http.Request, name string) {
	for sent := ""; r.Context().Err() == nil; {
		l, changed := m.get(name)
		if l.Metadata.ResourceVersion != sent {
			sent = l.Metadata.ResourceVersion
			json.NewEncoder(w).Encode(object{"type": "MODIFIED", "object": l})
		}
		w.(http.Flusher).Flush()
		select {
		case <-changed:
		case <-r.Context().Done():
		}
	}
}
