//go:build linux

package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// serve starts the page on a free port and returns its address.
func (s *sandbox) serve(args ...string) (*proc, string) {
	s.t.Helper()
	p := s.start(append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)...)
	var at []string
	testkit.Eventually(s.t, "the page says where it is", func() bool {
		at = regexp.MustCompile(`the locks are at (\S+)`).FindStringSubmatch(p.err.String())
		return at != nil
	})
	return p, at[1]
}

// request sends a request of a browser that has logged in as user, or not.
func request(t *testing.T, address, user, password string, form url.Values) (int, string) {
	t.Helper()
	r, _ := http.NewRequest("GET", address, nil)
	if form != nil {
		r, _ = http.NewRequest("POST", address, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if user != "" {
		r.SetBasicAuth(user, password)
	}
	c := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := c.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

func TestServe(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		holder, _ := s.hold(holds, "--reason", "shipping")
		page, at := s.serve()
		has := func(text string) {
			t.Helper()
			testkit.Eventually(t, "the page has "+text, func() bool {
				_, b := request(t, at, "", "", nil)
				return strings.Contains(b, text)
			})
		}
		has("Nothing is stuck")
		has("“shipping”")
		if code, text := request(t, at+"break?store=x", "", "", nil); code != http.StatusForbidden {
			t.Errorf("a page that only reads answers a wish to break %d %s", code, text)
		}
		if code, text := request(t, at+"?q="+strings.Repeat("x", 60_000), "", "", nil); code != 414 || len(text) > 100 {
			t.Errorf("an oversized query: status %d, %d bytes", code, len(text))
		}
		second := s.start("serve", "--listen", strings.Trim(strings.TrimPrefix(at, "http://"), "/"))
		second.wantCode(73)
		second.wantErr("is in use: choose another with --listen")
		s.touch("go")
		holder.wantCode(0)
		has("Nothing is held")
		page.Process.Signal(syscall.SIGTERM)
		page.wantCode(0)
	})
}

func TestServeForceReleases(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	hash, err := bcrypt.GenerateFromPassword([]byte("s3cret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(s.path("users"), fmt.Appendf(nil, "# on call\nann:%s\n", hash), 0o600); err != nil {
		t.Fatal(err)
	}
	holder, _ := s.hold(holds, "--ttl", "12")
	// The second backend refuses every connection: the first one goes on.
	page, at := s.serve("--auth-file", "users", "--allow-unlock", "main="+server.URL,
		"other=redis://user:hunter2@"+closedAddr(t))
	for _, login := range [][2]string{{"", ""}, {"ann", "wrong"}, {"bob", "s3cret"}, {"ann", ""}} {
		for _, path := range []string{"", "locks.json", "metrics", "live", "break", "healthz/", "readyz/",
			"x/healthz/", "healthz//", "healthz%2F", "healthz/../locks.json", "x/readyz"} {
			if code, text := request(t, at+path, login[0], login[1], nil); code != http.StatusUnauthorized ||
				text != "Please log in.\n" {
				t.Errorf("/%s with login %q: status %d, body %.80q", path, login, code, text)
			}
		}
	}
	if code, _ := request(t, at+"healthz", "", "", nil); code != http.StatusOK {
		t.Errorf("/healthz answers %d", code)
	}
	token := ""
	testkit.Eventually(t, "the page shows the token and what fails", func() bool {
		_, text := request(t, at+"locks.json", "ann", "s3cret", nil)
		if strings.Contains(text, "hunter2") {
			t.Fatalf("the page tells a password: %s", text)
		}
		if strings.Contains(text, "argument 2") {
			t.Fatalf("the page names a backend by its position in the command: %s", text)
		}
		m := regexp.MustCompile(`"id":"([^"]+)".*"token":([0-9]+)`).FindStringSubmatch(text)
		if m == nil || !strings.Contains(text, "refused") {
			return false
		}
		token = m[2]
		form := url.Values{"store": {"main"}, "name": {"x"}, "hold": {m[1]}, "digits": {token[len(token)-4:]},
			"reason": {"it hangs"}}
		code, _ := request(t, at+"break", "ann", "s3cret", form)
		return code == http.StatusSeeOther
	})
	holder.wantCode(75) // lost
	page.wantErr("pawl: lock force-released")
	page.wantErr("by=ann")
	page.wantErr(`reason="it hangs"`)
	if strings.Contains(page.err.String(), "hunter2") || strings.Contains(page.err.String(), "s3cret") {
		t.Error("a password was printed")
	}
}

func TestServeLocksOutARemovedUser(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("s3cret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	allow := func(users ...string) {
		var text []byte
		for _, user := range users {
			text = fmt.Appendf(text, "%s:%s\n", user, hash)
		}
		if err := os.WriteFile(s.path("users"), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	allow("ann", "bob")
	_, at := s.serve("--auth-file", "users", "--allow-unlock")
	stream := func(user string) *bufio.Reader {
		r, _ := http.NewRequest("GET", at+"live", nil)
		r.SetBasicAuth(user, "s3cret")
		resp, err := (&http.Client{Timeout: testkit.Timeout}).Do(r)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("the stream of %s: %v, %v", user, resp, err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return bufio.NewReader(resp.Body)
	}
	anns, bobs := stream("ann"), stream("bob")

	allow("ann")
	if code, _ := request(t, at+"break", "bob", "s3cret", url.Values{}); code != http.StatusUnauthorized {
		t.Errorf("a removed user gets the status %d", code)
	}
	if _, err := io.ReadAll(bobs); err != nil {
		t.Fatalf("the stream of a removed user does not end: %v", err)
	}

	s.hold(holds, "--reason", "afterwards")
	for line := ""; !strings.Contains(line, "afterwards"); {
		line, err = anns.ReadString('\n')
		if err != nil {
			t.Fatalf("the stream of another user has ended: %v", err)
		}
	}
}

// A pipe can be read only once.
func TestServeKeepsTheLoginsOfAPipe(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("s3cret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(s.path("users"), 0o600); err != nil {
		t.Fatal(err)
	}
	go os.WriteFile(s.path("users"), fmt.Appendf(nil, "ann:%s\n", hash), 0o600) // pawl serve reports a failure.
	_, at := s.serve("--auth-file", "users")
	if code, text := request(t, at, "ann", "s3cret", nil); code != http.StatusOK {
		t.Errorf("%d %s", code, text)
	}
}

func TestServeUsesARenewedCertificate(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	write := func(name string, text []byte) {
		if err := os.WriteFile(s.path(name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first, key := certtest.New(t)
	write("cert.pem", first)
	write("key.pem", key)
	_, at := s.serve("--tls-cert", "cert.pem", "--tls-key", "key.pem")
	presents := func(when string, cert []byte) {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(cert)
		c := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
		resp, err := c.Get(at + "healthz")
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		resp.Body.Close()
	}
	presents("at the start", first)
	second, key := certtest.New(t)
	write("cert.pem", second)
	presents("while the key is still the old one", first)
	write("key.pem", key)
	presents("after the renewal", second)
}

func TestTop(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		holder, _ := s.hold(holds, "--reason", "shipping", "--ttl", "12")
		table := s.start("top")
		table.wantCode(0)
		for _, want := range []string{"NAME", "HOLDER", "“shipping”"} {
			if !strings.Contains(table.out.String(), want) || strings.Contains(table.out.String(), "\x1b") {
				t.Errorf("without a terminal it says %q", table.out.String())
			}
		}
		c := s.on("pawl", "top")
		c.await("Nothing is stuck, and nobody is waiting")
		c.await("“shipping”")
		c.keys("\r")
		c.await("holder  ")
		c.keys("b")
		c.await("the next one will work beside it")
		c.keys("zzzz\r")
		c.await("nothing was released")
		c.keys("b")
		token := regexp.MustCompile(`Its token is ([0-9]+)\x1b`)
		testkit.Eventually(t, "it asks for the token", func() bool { return token.MatchString(c.text.String()) })
		sign := token.FindStringSubmatch(c.text.String())[1]
		c.keys(sign[len(sign)-4:] + "\r")
		c.await("Force-released x")
		c.await("x is free")
		c.keys("q")
		if ws := c.state(); ws.ExitStatus() != 0 {
			t.Errorf("exit code %d", ws.ExitStatus())
		}
		holder.wantCode(75)
	})
}

func TestListWatches(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		ls := s.start("ls", "--watch")
		testkit.Eventually(t, "the titles", func() bool { return strings.Contains(ls.out.String(), "NAME ") })
		holder, _ := s.hold(holds)
		held := regexp.MustCompile(`(?m)^x +exclusive `)
		testkit.Eventually(t, "a lock that is taken", func() bool { return held.MatchString(ls.out.String()) })
		s.touch("go")
		holder.wantCode(0)
		testkit.Eventually(t, "and released", func() bool { return strings.HasSuffix(ls.out.String(), "free\n") })
		if n := len(held.FindAllString(ls.out.String(), -1)); n != 1 {
			t.Errorf("it was told %d times", n)
		}
		ls.Process.Signal(syscall.SIGINT)
		ls.wantCode(0)
	})
}

// The command on a lock's page reaches that lock, whatever the layout and the prefix, and has no password.
func TestServeCommandReachesLock(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "--requirepass", "hunter2")
	s := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_PASSWORD=hunter2"}}
	flags := []string{"--prefix", "app:", "--backend", server.URL + "/3?layout=redisson"}
	holder, _ := s.hold(holds, append(flags, "--ttl", "12")...)
	_, at := s.serve("--prefix", "app:", "main=redis://:hunter2@"+server.Addr+"/3?layout=redisson")
	var command string
	testkit.Eventually(t, "the page offers a command", func() bool {
		_, page := request(t, at+"lock?store=main&name=x", "", "", nil)
		command = html.UnescapeString(regexp.MustCompile(`pawl unlock [^<"]+`).FindString(page))
		if strings.Contains(page, "hunter2") {
			t.Fatal("the page shows the password")
		}
		return command != ""
	})
	c := exec.Command("sh", "-c", command)
	c.Env = append(os.Environ(), s.env...)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	holder.wantCode(75)
}
