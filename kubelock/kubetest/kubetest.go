//go:build unix

// Package kubetest runs a real kube-apiserver and its etcd on loopback, for tests.
package kubetest

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Namespace exists on every Server.
const Namespace = "default"

// Server is a running API server. Kill, Restart and Freeze must not be called concurrently.
type Server struct {
	URL    string // https://127.0.0.1:port
	CAFile string
	Token  string // of an administrator

	dir     string
	args    []string
	process *testkit.Process
}

// Start starts a server that stops at the end of the test. It takes etcd from $PATH, and kube-apiserver from
// $PAWL_SERVERS/kubernetes/bin, by default under ~/.cache/pawl/servers.
func Start(t testing.TB) *Server {
	t.Helper()
	prefix := filepath.Join(cmp.Or(os.Getenv("PAWL_SERVERS"), os.ExpandEnv("$HOME/.cache/pawl/servers")), "kubernetes")
	program := filepath.Join(prefix, "bin", "kube-apiserver")
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("kubetest: %v: put kube-apiserver there, or install it with "+
			"\"micromamba create -c conda-forge -p %s kubernetes-server=1.34.3\". PAWL_SERVERS selects another directory", err, prefix)
	}
	if _, err := exec.LookPath("etcd"); err != nil {
		t.Fatalf("kubetest: %v: install etcd, which is the package etcd-server on Debian", err)
	}
	dir, err := os.MkdirTemp("", "kubetest")
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	addrs, err := testkit.FreeAddrs(3)
	check(t, err)
	s := &Server{URL: "https://" + addrs[0], CAFile: filepath.Join(dir, "certs/apiserver.crt"), Token: rand.Text(), dir: dir}

	client, peer := "http://"+addrs[1], "http://"+addrs[2]
	etcd, err := testkit.Start(exec.Command("etcd", "--data-dir="+filepath.Join(dir, "etcd"),
		"--listen-client-urls="+client, "--advertise-client-urls="+client, "--listen-peer-urls="+peer,
		"--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer), filepath.Join(dir, "etcd.log"))
	check(t, err)
	t.Cleanup(etcd.Kill)

	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	block := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	check(t, os.WriteFile(filepath.Join(dir, "sa.key"), pem.EncodeToMemory(block), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "tokens.csv"), []byte(s.Token+",admin,1,system:masters\n"), 0o600))
	_, port, _ := net.SplitHostPort(addrs[0])
	s.args = []string{program, "--etcd-servers=" + client, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
		"--endpoint-reconciler-type=none", "--secure-port=" + port, "--cert-dir=certs", "--token-auth-file=tokens.csv",
		"--authorization-mode=RBAC", "--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key",
		"--service-account-issuer=" + s.URL, "--service-cluster-ip-range=10.0.0.0/24"}
	t.Cleanup(s.Kill)
	s.Restart(t)
	return s
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Kill ends the API server with SIGKILL. etcd keeps running.
func (s *Server) Kill() {
	if s.process != nil {
		s.process.Kill()
		s.process = nil
	}
}

// Restart starts the API server unless it runs, and waits until it is ready.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	if s.process != nil {
		return
	}
	cmd := exec.Command(s.args[0], s.args[1:]...)
	cmd.Dir = s.dir
	var err error
	s.process, err = testkit.Start(cmd, filepath.Join(s.dir, "apiserver.log"))
	check(t, err)
	check(t, s.process.Await(func() error {
		time.Sleep(100 * time.Millisecond) // Each attempt is a TLS handshake.
		_, err := s.Do(http.MethodGet, "/readyz", "")
		if err == nil {
			_, err = s.Do(http.MethodGet, "/api/v1/namespaces/"+Namespace, "")
		}
		return err
	}))
}

// Freeze pauses the API server until resume is called.
func (s *Server) Freeze(t testing.TB) (resume func()) {
	t.Helper()
	check(t, s.process.Stop())
	return s.process.Cont
}

// Client returns a client with its own connections that trusts the server and sends token.
func (s *Server) Client(token string) *http.Client {
	roots := x509.NewCertPool()
	ca, _ := os.ReadFile(s.CAFile) // Without it, requests fail.
	roots.AppendCertsFromPEM(ca)
	return &http.Client{Transport: bearer{token, &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true,
		// Like the transports of InCluster and client-go, it finds dead connections and abandons silent handshakes.
		TLSHandshakeTimeout: 10 * time.Second,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second},
	}}}
}

type bearer struct {
	token string
	*http.Transport
}

func (b bearer) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+b.token)
	return b.Transport.RoundTrip(req)
}

// Do sends JSON as the administrator and returns the response. A PATCH is a merge patch.
func (s *Server) Do(method, path, body string) ([]byte, error) {
	req, err := http.NewRequest(method, s.URL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	client := s.Client(s.Token)
	client.Timeout = testkit.Timeout
	defer client.CloseIdleConnections()
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	content, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, content)
	}
	return content, err
}
