//go:build unix

package cmdkit

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// slowLogin returns a reader of a cluster whose credential plugin waits for the file "done" in dir, after a first
// request has ended during that wait. Each run of the plugin adds a byte to the file "runs".
func slowLogin(t *testing.T) (r *Reader, dir string) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	t.Cleanup(server.Close)
	dir = t.TempDir()
	script := `cd "$0"; echo >>runs; until [ -e done ]; do sleep 0.01; done; echo '{"status": {"token": "t"}}'`
	file := filepath.Join(dir, "config")
	err := os.WriteFile(file, fmt.Appendf(nil, `current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}]
users: [{name: u, user: {exec: {command: sh, args: [-c, %q, %q]}}}]`, server.URL, script, dir), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	g := &Globals{Timeout: time.Minute}
	target, err := g.newTarget("kubernetes://jobs?kubeconfig="+file, "--backend")
	if err != nil {
		t.Fatal(err)
	}
	r = g.NewReader(target)

	poll, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		defer cancel()
		for runs := []byte(nil); len(runs) == 0 && poll.Err() == nil; time.Sleep(5 * time.Millisecond) {
			runs, _ = os.ReadFile(filepath.Join(dir, "runs"))
		}
	}()
	if _, err := r.connect(poll); !errors.Is(err, context.Canceled) {
		t.Fatalf("the first request: %v", err)
	}
	return r, dir
}

// The polls of pawl serve are shorter than a credential plugin may take.
func TestLoginOutlastsTheRequestThatBeganIt(t *testing.T) {
	r, dir := slowLogin(t)
	defer r.Close()
	if err := os.WriteFile(filepath.Join(dir, "done"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := r.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if runs, _ := os.ReadFile(filepath.Join(dir, "runs")); len(runs) != 1 {
		t.Errorf("the plugin was started %d times, want once", len(runs))
	}
}

func TestCloseEndsALogin(t *testing.T) {
	r, _ := slowLogin(t)
	begin := time.Now()
	r.Close()
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("Close has waited %v for the plugin", took)
	}
}
