//go:build unix

package backend

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func kubeconfigWith(server, context, user string) string {
	return `current-context: admin@c
contexts: [{name: admin@c, context: {cluster: k, user: u` + context + `}}]
clusters: [{name: k, cluster: {server: "` + server + `", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {` + user + `}}]`
}

// The namespace selects the locks, so it must never change, also where kubectl chooses another.
func TestNamespaceInAPod(t *testing.T) {
	original := namespaceFile
	t.Cleanup(func() { namespaceFile = original })
	namespaceFile = writeFile(t, "pod\n")
	t.Setenv("HOME", t.TempDir())
	t.Setenv("KUBECONFIG", "")
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	without := writeFile(t, kubeconfigWith("https://127.0.0.1:1", "", ""))
	explicit := writeFile(t, kubeconfigWith("https://127.0.0.1:1", ", namespace: default", ""))
	for _, c := range []struct{ file, variable, inURL, want, warning string }{
		{without, "", "default", "default", ""},
		{without, "", "pod", "pod", ""},
		{explicit, "env", "", "default", ""},
		{"", "", "", "pod", ""},
		{"", "env", "", "pod", ""},
		{writeFile(t, ""), "", "", "pod", "selects no cluster"},
	} {
		t.Setenv("POD_NAMESPACE", c.variable)
		got, err := selectCluster(c.file, "", c.inURL)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if got.namespace != c.want {
			t.Errorf("VIOLATION: %+v: the locks are in the namespace %q", c, got.namespace)
		}
		if said := strings.Join(got.Warnings, "\n"); !strings.Contains(said, c.warning) || c.warning == "" && said != "" {
			t.Errorf("%+v: the warnings are %q", c, said)
		}
	}

	// A pod without the kubeconfig would lock in "pod".
	_, err := selectCluster(without, "", "")
	if refusal, ok := errors.AsType[*URLError](err); !ok || !strings.Contains(refusal.Text, "kubernetes://default") ||
		!strings.Contains(refusal.Text, "kubernetes://pod") {
		t.Errorf("VIOLATION: a context without a namespace: got %v, want a refusal with both URLs", err)
	}

	for file, name := range map[string]string{writeFile(t, ""): "production", without + ".missing": ""} {
		if got, err := selectCluster(file, name, ""); err == nil {
			t.Errorf("VIOLATION: a context or a file that is missing selects %s", got.Description)
		}
	}

	wantDefault := func(where string) {
		if got, err := selectCluster(without, "", ""); err != nil || got.namespace != "default" {
			t.Errorf("a context without a namespace, %s: %+v, %v", where, got, err)
		}
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	wantDefault("outside a pod")
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	t.Setenv("POD_NAMESPACE", "env")
	namespaceFile = writeFile(t, "default\n")
	wantDefault("in a pod of that namespace")
	namespaceFile += ".missing"
	wantDefault("in a pod without a service account")
}

func TestCredentialPluginHasItsOwnTimeout(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	server.Close()
	open := func(script string, limits Timeouts) error {
		file := writeFile(t, kubeconfigWith(server.URL, "", "exec: {command: sh, args: ["+writeFile(t, script)+"]}"))
		_, _, err := OpenKubernetes(t.Context(), "kubernetes://jobs?context=admin@c&kubeconfig="+file, "", limits)
		return err
	}
	// The plugin's own result shows that the timeout for connecting has not ended it.
	err := open("exit 3", Timeouts{Plugin: time.Minute, Connect: time.Nanosecond})
	want := `context "admin@c", server ` + server.URL + `, namespace "jobs"`
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want the plugin's exit status and %s", err, want)
	}
	err = open("exec sleep 1000", Timeouts{Plugin: 50 * time.Millisecond, Connect: time.Minute})
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "credential plugin sh") ||
		!strings.Contains(err.Error(), "--store-timeout") {
		t.Errorf("%v, want a timeout that names the plugin and the flag", err)
	}
}
