//go:build unix

package kubeconfig

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// fixture is a directory with a configuration, and a server that echoes a request's credentials and body. It rejects
// the token "old".
type fixture struct {
	t      *testing.T
	dir    string
	server *httptest.Server
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, dir: t.TempDir()}
	f.server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer old" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s/%d/%s", r.Header.Get("Authorization"), len(r.TLS.PeerCertificates), body)
		for _, name := range []string{"User", "Uid", "Group", "Extra-A.io%2fb"} {
			for _, value := range r.Header.Values("Impersonate-" + name) {
				fmt.Fprintf(w, " %s=%s", name, value)
			}
		}
	}))
	f.server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	f.server.StartTLS()
	t.Cleanup(f.server.Close)
	key, err := x509.MarshalPKCS8PrivateKey(f.server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	f.write("cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.server.Certificate().Raw})))
	f.write("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	return f
}

func (f *fixture) write(name, text string) string {
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		f.t.Fatal(err)
	}
	return path
}

func (f *fixture) read(name string) []byte {
	text, _ := os.ReadFile(filepath.Join(f.dir, name))
	return text
}

func (f *fixture) client(user string) (*http.Client, error) {
	c, err := Load([]string{f.write("config", `current-context: c
contexts: [{name: c, context: {cluster: k, user: u}}]
clusters: [{name: k, cluster: {server: "`+f.server.URL+`", certificate-authority: cert.pem}}]
users: [{name: u, user: `+user+`}]`)}, "")
	if err != nil {
		return nil, err
	}
	return c.Client()
}

func (f *fixture) post(c *http.Client) (string, error) {
	res, err := c.Post(f.server.URL, "text/plain", strings.NewReader("body"))
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

func TestUsers(t *testing.T) {
	f := newFixture(t)
	f.write("token", "from-file\n")
	f.write("plugin", `#!/bin/sh
case $KUBERNETES_EXEC_INFO in *'"server":"https'*'"interactive":false'*) echo "{\"status\":{\"token\":\"$1$B\"}}"; esac`)
	f.write("empty", "\n")
	f.write("token-utf16", "\xff\xfet\x00\r\x00\n\x00")
	f.write("cert-marked.pem", "\ufeff"+string(f.read("cert.pem")))
	inline := func(name string) string { return base64.StdEncoding.EncodeToString(f.read(name)) }
	for _, c := range []struct{ user, want string }{
		{`{token: abc}`, "Bearer abc/0/body"},
		{`{token: abc, tokenFile: token}`, "Bearer from-file/0/body"},
		{`{token: abc, tokenFile: missing}`, "Bearer abc/0/body"},
		{`{token: abc, tokenFile: empty}`, "Bearer abc/0/body"},
		{`{tokenFile: token-utf16}`, "Bearer t/0/body"},
		{`{token: first, token: last}`, "Bearer last/0/body"},
		{`{token: abc, client-key: missing}`, "Bearer abc/0/body"},
		{`{username: a, password: b, exec: {command: ./missing}}`, "Basic YTpi/0/body"},
		{`{token: abc, as: ann, as-uid: "7", as-groups: [x, z], as-user-extra: {a.io/b: [c]}}`,
			"Bearer abc/0/body User=ann Uid=7 Group=x Group=z Extra-A.io%2fb=c"},
		{`{client-certificate: cert.pem, client-key: key.pem}`, "/1/body"},
		{`{client-certificate: cert-marked.pem, client-key: key.pem}`, "/1/body"},
		{`{client-certificate-data: ` + inline("cert.pem") + `, client-key-data: ` + inline("key.pem") + `}`, "/1/body"},
		{`{exec: {command: ./plugin, args: [a], env: [{name: B, value: b}], provideClusterInfo: true}}`, "Bearer ab/0/body"},
	} {
		client, err := f.client(c.user)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := f.post(client); got != c.want {
			t.Errorf("%.60s: the server got %q (%v), want %q", c.user, got, err, c.want)
		}
	}
}

func TestPluginRunsWhenNeeded(t *testing.T) {
	f := newFixture(t)
	// The first token is rejected, the second has expired at the next request, and the third lasts.
	f.write("plugin", `#!/bin/sh
cd "$(dirname "$0")"; printf x >>runs
case $(cat runs) in
x) echo '{"status":{"token":"old"}}';;
xx) echo '{"status":{"token":"short","expirationTimestamp":"2000-01-01T00:00:00Z"}}';;
xxx) exit 1;;
*) echo '{"status":{"token":"long"}}';;
esac`)
	client, err := f.client(`{exec: {command: ./plugin}}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Bearer short/0/body", "", "Bearer long/0/body", "Bearer long/0/body"} {
		got, err := f.post(client)
		if got != want || want == "" && (!errors.Is(err, driver.ErrNotDone) || errors.Is(err, driver.ErrDenied)) {
			t.Errorf("got %q (%v), want %q", got, err, want)
		}
	}
	if runs := len(f.read("runs")); runs != 4 {
		t.Errorf("the plugin ran %d times, want 4", runs)
	}
}

// A plugin that is slower than the timeout of a request must still renew the credentials.
func TestRenewalOutlastsRequest(t *testing.T) {
	f := newFixture(t)
	f.write("plugin", `#!/bin/sh
cd "$(dirname "$0")"; printf x >>runs
case $(cat runs) in
x) echo '{"status":{"token":"short","expirationTimestamp":"2000-01-01T00:00:00Z"}}';;
*) while [ -e runs ] && [ ! -e proceed ]; do sleep 0.01; done; echo '{"status":{"token":"long"}}';;
esac`)
	client, err := f.client(`{exec: {command: ./plugin}}`)
	if err == nil {
		_, err = f.post(client)
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, f.server.URL, nil)
		_, err := client.Do(req)
		failed <- err
	}()
	testkit.Eventually(t, "the plugin runs again", func() bool { return len(f.read("runs")) == 2 })
	cancel()
	if err := <-failed; !errors.Is(err, driver.ErrNotDone) {
		t.Errorf("the cancelled request: %v", err)
	}
	f.write("proceed", "")
	if got, err := f.post(client); got != "Bearer long/0/body" || len(f.read("runs")) != 2 {
		t.Errorf("got %q (%v) after %d runs of the plugin, want 2", got, err, len(f.read("runs")))
	}
}

// A plugin may start a browser or an agent that inherits its output.
func TestPluginLeavesAProcess(t *testing.T) {
	f := newFixture(t)
	f.write("plugin", `#!/bin/sh
while [ -e "$0" ]; do sleep 0.1; done 2>/dev/null &
echo '{"status":{"token":"abc"}}'`)
	client, err := f.client(`{exec: {command: ./plugin}}`)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := f.post(client); got != "Bearer abc/0/body" {
		t.Errorf("got %q (%v)", got, err)
	}
}

// CI systems keep the content of a kubeconfig in a secret, which is easily put where its path belongs.
func TestContentInPlaceOfPath(t *testing.T) {
	long := strings.Repeat("hunter2", 50)
	for _, content := range []string{long, "users:\n- user:\n    token: " + long, "users:\n- user:\n    token: hunter2"} {
		t.Setenv(Variable, content)
		for _, files := range [][]string{DefaultFiles(), {content}} {
			if _, err := Load(files, ""); err == nil || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%.20q: %v, want an error without the secret", content, err)
			}
		}
	}
}

func TestErrors(t *testing.T) {
	f := newFixture(t)
	f.write("garbage", "#!/bin/sh\necho hunter2")
	f.write("fails", "#!/bin/sh\nexit 3")
	for user, want := range map[string]string{
		`hunter2`: "malformed at line 4",
		`{username: ann, password: hunter2, token: hunter2}`:              "both a username and a token",
		`{auth-provider: {name: gcp, config: {access-token: hunter2}}}`:   "use an exec plugin",
		`{auth-provider: {name: oidc}, exec: {command: ./fails}}`:         "remove one",
		`{auth-provider: {name: oidc, config: {refresh-token: hunter2}}}`: "needs an idp-issuer-url",
		`{tokenFile: missing}`:                                        "tokenFile",
		`{tokenFile: hunter2}`:                                        "tokenFile",
		`{client-certificate: cert.pem, client-key: hunter2}`:         "client-key",
		`{client-certificate: cert.pem, client-key-data: "hunter2!"}`: "client-key",
		`{client-certificate: cert.pem}`:                              "its key",
		`{exec: {command: ./missing, installHint: "Get it here"}}`:    "not installed. Get it here",
		`{exec: {command: ./garbage}}`:                                "no ExecCredential",
		`{exec: {command: ./fails}}`:                                  "log in again",
		`{exec: {command: ./fails, interactiveMode: Always}}`:         "needs a terminal",
	} {
		client, err := f.client(user)
		if err == nil {
			_, err = f.post(client)
		}
		if !errors.Is(err, driver.ErrInvalid) && !errors.Is(err, driver.ErrDenied) ||
			!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want a permanent error with %q and without the secret", user, err, want)
		}
	}
}

func TestTokenOutlastsItsFile(t *testing.T) {
	f := &fixture{t: t, dir: t.TempDir()}
	path := f.write("token", "rotated")
	fetch := user{Token: "stale", TokenFile: path}.fromFiles()
	for range 2 {
		if c, err := fetch(t.Context()); err != nil || c.token != "rotated" {
			t.Errorf("%+v, %v, want the token of the file", c, err)
		}
		os.Remove(path)
	}
}

func TestRepeatedKeyReplacesTheEarlierOne(t *testing.T) {
	f := &fixture{t: t, dir: t.TempDir()}
	c, err := Load([]string{f.write("config", `current-context: a
contexts: [{name: b, context: {cluster: k, namespace: first}}]
clusters: [{name: k, cluster: {server: "http://127.0.0.1:1"}}]
current-context: b
contexts: [{name: b, context: {cluster: k, user: undefined, namespace: last}}]`)}, "")
	if err != nil || c.Namespace != "last" {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestSyntaxErrorNamesTheCause(t *testing.T) {
	f := &fixture{t: t, dir: t.TempDir()}
	for text, want := range map[string]string{
		"```yaml\nusers: []\n```\n":      "remove the lines",
		"users:\u00a0[]\nclusters: []\n": "no-break spaces",
		"users:\n\t- name: u\n":          "not tabs",
	} {
		if _, err := Load([]string{f.write("config", text)}, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestVariableWithQuotes(t *testing.T) {
	f := &fixture{t: t, dir: t.TempDir()}
	a, b, c := f.write("a", ""), f.write("b", ""), f.write("c", "")
	for value, want := range map[string][]string{
		a + "\r":                          {a},
		`"` + a + ":" + b + `"`:           {a, b},
		`"` + a + ":" + b + ":" + c + `"`: {b}, // as in kubectl; with a, another context could be selected
	} {
		t.Setenv(Variable, value)
		if got := DefaultFiles(); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", value, got, want)
		}
	}
}

func TestFirstFileWins(t *testing.T) {
	f := newFixture(t)
	first := f.write("first", `current-context: b
clusters: [{name: k, cluster: {server: "127.0.0.1:1"}}]`)
	second := f.write("second", `{"current-context": "a", "clusters": [{"name": "k", "cluster": {"server": "127.0.0.1:2"}}],
 "contexts": [{"name": "a", "context": {"cluster": "k"}}, {"name": "b", "context": {"cluster": "k", "namespace": "jobs"}}]}`)
	t.Setenv(Variable, first+":"+filepath.Join(f.dir, "missing")+"::"+second)
	files := DefaultFiles()
	if !slices.Equal(files, []string{first, second}) {
		t.Fatalf("DefaultFiles() = %q", files)
	}
	for name, namespace := range map[string]string{"": "jobs", "a": "default"} {
		if c, err := Load(files, name); err != nil || c.Namespace != namespace || c.Server != "https://127.0.0.1:1" {
			t.Errorf("context %q: %+v, %v", name, c, err)
		}
	}
	if _, err := Load(files, "c"); err == nil || !strings.Contains(err.Error(), "get-contexts") {
		t.Errorf("an unknown context: %v", err)
	}
}

func TestRenewedCertificatesAreUsed(t *testing.T) {
	f := newFixture(t)
	f.server = httptest.NewUnstartedServer(f.server.Config.Handler)
	f.server.EnableHTTP2 = true
	f.server.TLS = certtest.MutualConfig(certtest.Files(t, f.dir))
	f.server.StartTLS()
	defer f.server.Close()
	client, err := f.client(`{client-certificate: cert.pem, client-key: key.pem}`)
	if err != nil {
		t.Fatal(err)
	}
	if err := Authenticate(t.Context(), client); err != nil {
		t.Fatal(err)
	}
	certtest.Files(t, f.dir)
	if _, err := f.post(client); err != nil {
		t.Error(err)
	}
}

func TestHalfWrittenPairLeavesTheLastOneInUse(t *testing.T) {
	f := newFixture(t)
	client, err := f.client(`{client-certificate: client.pem, client-key: key.pem}`)
	if err != nil {
		t.Fatal(err)
	}
	ofAnotherKey, _ := certtest.New(t)
	for _, cert := range [][]byte{f.read("cert.pem"), nil, ofAnotherKey[:100], ofAnotherKey} {
		f.write("client.pem", string(cert))
		if got, err := f.post(client); got != "/1/body" {
			t.Fatalf("with %d bytes in the file, the server got %q (%v)", len(cert), got, err)
		}
		client.Transport.(*transport).current.Load().rejected.Store(true) // The next request reads the files.
	}
}
