package backend

import (
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A fingerprint is stable, so that a nested run needs no request, and changes with whatever selects other locks.
func TestFingerprint(t *testing.T) {
	testkit.IsolateFromClouds()
	t.Chdir(t.TempDir())
	write := func(name, text string) func(*testing.T) {
		return func(t *testing.T) {
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	set := func(name, value string) func(*testing.T) { return func(t *testing.T) { t.Setenv(name, value) } }
	kube := func(server, namespace string) func(*testing.T) {
		return write("kube", "current-context: c\ncontexts: [{name: c, context: {cluster: c, namespace: "+namespace+"}}]\n"+
			"clusters: [{name: c, cluster: {server: '"+server+"'}}]\n")
	}
	aws := func(endpoint string) func(*testing.T) {
		return func(t *testing.T) {
			t.Setenv("AWS_ENDPOINT_URL", "")
			t.Setenv("AWS_CONFIG_FILE", "aws")
			write("aws", "[default]\nendpoint_url = "+endpoint+"\n")(t)
		}
	}
	enter := func(t *testing.T) {
		t.Chdir(t.TempDir())
		write("socket", "")(t)
	}
	for _, c := range []struct {
		name, url      string
		before, change func(*testing.T)
	}{
		{"namespace", "kubernetes://?kubeconfig=kube", kube("127.0.0.1:1", "a"), kube("127.0.0.1:1", "b")},
		{"cluster", "kubernetes://a?kubeconfig=kube", kube("127.0.0.1:1", "a"), kube("127.0.0.1:2", "a")},
		{"endpoint", "s3://bucket", aws("http://127.0.0.1:1"), aws("http://127.0.0.1:2")},
		{"account", "s3://bucket", set("AWS_ACCESS_KEY_ID", "a"), set("AWS_ACCESS_KEY_ID", "b")},
		{"proxy", "s3://bucket", set("HTTP_PROXY", "127.0.0.1:1"), set("HTTP_PROXY", "127.0.0.1:2")},
		{"service", "postgres://?service=s&servicefile=pg", write("pg", "[s]\nhost=a"), write("pg", "[s]\nhost=b")},
		{"search path", "postgres://u:p@h/d?layout=plain", set("PGOPTIONS", ""), set("PGOPTIONS", "-csearch_path=b")},
		{"user", "postgres://h/d", set("PGUSER", "a"), set("PGUSER", "b")},
		{"relative socket", "mysql://u@/d?socket=socket", enter, enter},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.before(t)
			before := Fingerprint(t.Context(), c.url)
			if Fingerprint(t.Context(), c.url) != before {
				t.Error("the fingerprint changes by itself")
			}
			c.change(t)
			if Fingerprint(t.Context(), c.url) == before {
				t.Error("VIOLATION: a nested run would join the lock of another backend")
			}
		})
	}
	for _, url := range []string{"redis://h", "etcd://h", "zk://h", "redlock://a,b,c"} {
		if got := Fingerprint(t.Context(), url); got != "" {
			t.Errorf("%s: got %q, want none", url, got)
		}
	}
}
