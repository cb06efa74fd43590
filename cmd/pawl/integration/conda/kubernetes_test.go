//go:build linux

package conda

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/kubelock/kubetest"
)

func TestKubernetes(t *testing.T) {
	t.Parallel()
	s := kubetest.Start(t)
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte(`current-context: admin
clusters: [{name: test, cluster: {server: "`+s.URL+`", certificate-authority: "`+s.CAFile+`"}}]
users: [{name: admin, user: {token: "`+s.Token+`"}}, {name: wrong, user: {token: "`+s.Token+`x"}}]
contexts: [{name: admin, context: {cluster: test, user: admin}}, {name: wrong, context: {cluster: test, user: wrong}}]
`), 0o600); err != nil {
		t.Fatal(err)
	}
	url := "kubernetes://?kubeconfig=" + file
	exercised := startExercise(t, url, s.Token)
	run(t, url, s.Token, everywhere...)
	run(t, url+"&context=wrong", s.Token, refused(77, "denied")...)
	run(t, strings.Replace(url, "//", "//missing", 1), s.Token, step{"pawl run a true", 64, "namespace"},
		step{"pawl ls", 64, "create the namespace"})
	run(t, "kubernetes://", s.Token, step{"KUBECONFIG=" + file + " pawl run a echo locked", 0, "locked"},
		step{"cat " + file + " | KUBECONFIG=/dev/stdin pawl run a echo locked", 0, "locked"},
		step{"KUBECONFIG=" + file + ".missing pawl run a true", 64, "no kubeconfig"})
	checkRefusingNamespaces(t, s, url)
	checkContextSwitch(t, s)
	checkPluginInput(t, s)
	exercised()
	s.Kill()
	run(t, url, s.Token, step{"timeout 60 pawl run a true", 69, "connection refused"})
}

// checkRefusingNamespaces checks doctor where Leases can be read, but not created.
func checkRefusingNamespaces(t *testing.T, s *kubetest.Server, url string) {
	const noLeases = `{"count/leases.coordination.k8s.io":"0"}`
	const quota = `{"metadata":{"name":"q"},"spec":{"hard":` + noLeases + `},"status":{"hard":` + noLeases + `,"used":` + noLeases + `}}`
	for _, r := range []struct{ method, path, body string }{
		{"POST", "", `{"metadata":{"name":"full"}}`},
		{"POST", "/full/resourcequotas", quota},
		{"PUT", "/full/resourcequotas/q/status", quota}, // No controller runs.
		{"POST", "", `{"metadata":{"name":"ending"}}`},
		{"DELETE", "/ending", ""},
	} {
		if _, err := s.Do(r.method, "/api/v1/namespaces"+r.path, r.body); err != nil {
			t.Fatal(err)
		}
	}
	run(t, strings.Replace(url, "//", "//full", 1), s.Token, refused(77, "exceeded quota")...)
	run(t, strings.Replace(url, "//", "//ending", 1), s.Token, refused(77, "being terminated")...)
}

// checkContextSwitch checks that a nested run joins a lock only in the same namespace.
func checkContextSwitch(t *testing.T, s *kubetest.Server) {
	if _, err := s.Do("POST", "/api/v1/namespaces", `{"metadata":{"name":"production"}}`); err != nil {
		t.Fatal(err)
	}
	file := write(t, `current-context: staging
clusters: [{name: test, cluster: {server: "`+s.URL+`", certificate-authority: "`+s.CAFile+`"}}]
users: [{name: a, user: {token: "`+s.Token+`"}}, {name: b, user: {token: "`+s.Token+`"}}]
contexts:
- {name: staging, context: {cluster: test, user: a}}
- {name: colleague, context: {cluster: test, user: b}}
- {name: production, context: {cluster: test, user: a, namespace: production}}
`)
	use := func(context string) string {
		return `sed -i "s/^current-context.*/current-context: ` + context + `/" ` + file
	}
	run(t, "kubernetes://?kubeconfig="+file, s.Token, nested(use("colleague"), joins), nested(use("production"), acquires))
}

// checkPluginInput checks that a credential plugin does not read the command's input.
func checkPluginInput(t *testing.T, s *kubetest.Server) {
	plugin := write(t, `cat >/dev/null; echo '{"status": {"token": "`+s.Token+`"}}'`)
	file := write(t, `current-context: c
clusters: [{name: c, cluster: {server: "`+s.URL+`", certificate-authority: "`+s.CAFile+`"}}]
users: [{name: u, user: {exec: {command: sh, args: ["`+plugin+`"], interactiveMode: IfAvailable}}}]
contexts: [{name: c, context: {cluster: c, user: u}}]
`)
	run(t, "kubernetes://?kubeconfig="+file, s.Token, step{"echo the dump | pawl run restore cat", 0, "the dump"})
}
