//go:build unix

package kubeconfig

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// idToken returns an unsigned JWT that expires after d.
func idToken(d time.Duration) string {
	claims := fmt.Sprintf(`{"exp":%d}`, time.Now().Add(d).Unix())
	return "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".hunter2"
}

// provider models an identity provider by OpenID Connect Core, section 12. It accepts each refresh token once:
// "refresh-0", then "refresh-1" and so on. It has the certificate of every httptest server.
type provider struct {
	*httptest.Server
	token        string // that it issues
	secretInForm bool   // it refuses HTTP basic authentication
	onRefresh    func()

	mu        sync.Mutex
	refreshes int
}

func newProvider(t *testing.T) *provider {
	p := &provider{token: idToken(time.Hour), onRefresh: func() {}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"token_endpoint":%q}`, p.URL+"/token")
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.onRefresh()
		id, secret, _ := r.BasicAuth()
		if p.secretInForm {
			id, secret = r.FormValue("client_id"), r.FormValue("client_secret")
		}
		switch {
		case id != "pawl" || secret != "hunter2":
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
		case r.FormValue("grant_type") != "refresh_token", r.FormValue("refresh_token") != fmt.Sprint("refresh-", p.refreshes):
			http.Error(w, `{"error":"invalid_grant","error_description":"hunter2"}`, http.StatusBadRequest)
		default:
			p.refreshes++
			fmt.Fprintf(w, `{"id_token":%q,"refresh_token":"refresh-%d"}`, p.token, p.refreshes)
		}
	})
	p.Server = httptest.NewTLSServer(mux)
	t.Cleanup(p.Close)
	return p
}

// user returns a user of the provider with the given tokens.
func (p *provider) user(f *fixture, id, refresh string) string {
	return fmt.Sprintf(`{auth-provider: {name: oidc, config: {idp-issuer-url: "%s/", client-id: pawl, client-secret: hunter2,
  idp-certificate-authority: %q, id-token: %q, refresh-token: %q}}}`, p.URL, filepath.Join(f.dir, "cert.pem"), id, refresh)
}

func (f *fixture) mustClient(user string) *http.Client {
	f.t.Helper()
	client, err := f.client(user)
	if err != nil {
		f.t.Fatal(err)
	}
	return client
}

func (f *fixture) wantToken(client *http.Client, token string) {
	f.t.Helper()
	if got, err := f.post(client); got != "Bearer "+token+"/0/body" {
		f.t.Errorf("the server got %q (%v), want the token %s", got, err, token)
	}
}

func TestValidIDTokenIsUsedAsItIs(t *testing.T) {
	f, p, token := newFixture(t), newProvider(t), idToken(time.Minute)
	f.wantToken(f.mustClient(p.user(f, token, "refresh-0")), token)
}

func TestStaticTokenPrecedesTheAuthProvider(t *testing.T) {
	f := newFixture(t)
	f.wantToken(f.mustClient(`{token: abc, auth-provider: {name: oidc}}`), "abc")
}

func TestExpiredIDTokenIsRefreshedAndSaved(t *testing.T) {
	for _, secretInForm := range []bool{false, true} {
		f, p := newFixture(t), newProvider(t)
		p.secretInForm = secretInForm
		user := p.user(f, idToken(-time.Hour), "refresh-0")
		first, second := f.mustClient(user), f.mustClient(user)
		f.wantToken(first, p.token)
		f.wantToken(second, p.token) // Its own refresh token is used up.
		c, err := Load([]string{filepath.Join(f.dir, "config")}, "")
		if err != nil || c.Server != f.server.URL {
			t.Fatalf("VIOLATION: the saved kubeconfig is damaged: %v", err)
		}
		if saved := string(f.read("config")); !strings.Contains(saved, "refresh-1") {
			t.Errorf("VIOLATION: the new refresh token is lost, and kubectl is logged out:\n%s", saved)
		}
	}
}

func TestRefreshThatLosesARaceUsesTheWinnersToken(t *testing.T) {
	f, p, winners := newFixture(t), newProvider(t), idToken(2*time.Hour)
	expired := idToken(-time.Hour)
	client := f.mustClient(p.user(f, expired, "refresh-0"))
	p.onRefresh = func() {
		p.refreshes = 1
		f.write("config", strings.NewReplacer(expired, winners, "refresh-0", "refresh-1").Replace(string(f.read("config"))))
	}
	f.wantToken(client, winners)
}

func TestTokensThatCannotBeSavedStayInUse(t *testing.T) {
	f, p := newFixture(t), newProvider(t)
	p.token = idToken(time.Second) // so short that each request needs a new one
	client := f.mustClient(p.user(f, "", "refresh-0"))
	p.onRefresh = func() { f.write("config", "users: []") }
	f.wantToken(client, p.token)
	f.wantToken(client, p.token)
}

func TestEndedLoginIsDenied(t *testing.T) {
	f, p := newFixture(t), newProvider(t)
	for refresh, want := range map[string]string{"": "no refresh-token", "hunter2": "invalid_grant"} {
		_, err := f.post(f.mustClient(p.user(f, idToken(-time.Hour), refresh)))
		if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want ErrDenied with %q and without a secret", err, want)
		}
	}
}

func TestRefreshKeepsTheRestOfTheKubeconfig(t *testing.T) {
	f, p := newFixture(t), newProvider(t)
	client := f.mustClient(p.user(f, "", "refresh-0"))
	f.write("config", string(f.read("config"))+"\n---\nsecond: document\n")
	f.wantToken(client, p.token)
	if saved := string(f.read("config")); !strings.Contains(saved, "second: document") || !strings.Contains(saved, "refresh-1") {
		t.Errorf("VIOLATION: a document or the new token is lost:\n%s", saved)
	}
}

func TestRefreshKeepsALoginAtAnotherProvider(t *testing.T) {
	f, p := newFixture(t), newProvider(t)
	client := f.mustClient(p.user(f, "", "refresh-0"))
	other := strings.NewReplacer(p.URL, "https://other.invalid", "refresh-0", "other").Replace(string(f.read("config")))
	f.write("config", other)
	f.wantToken(client, p.token)
	if saved := string(f.read("config")); saved != other {
		t.Errorf("VIOLATION: the newer login is overwritten:\n%s", saved)
	}
}

// Some providers end the whole login when a refresh token is used again.
func TestConcurrentClientsUseARefreshTokenOnce(t *testing.T) {
	f, p := newFixture(t), newProvider(t)
	requests := 0
	p.onRefresh = func() {
		requests++
		time.Sleep(50 * time.Millisecond)
	}
	user := p.user(f, "", "refresh-0")
	var wg sync.WaitGroup
	for _, client := range []*http.Client{f.mustClient(user), f.mustClient(user), f.mustClient(user)} {
		wg.Go(func() { f.wantToken(client, p.token) })
	}
	wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if requests != 1 {
		t.Errorf("the refresh token was sent %d times", requests)
	}
}

func TestFileThatCannotGrowKeepsItsContent(t *testing.T) {
	f := newFixture(t)
	path := f.write("config", "old content")
	var original syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &original); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 12, Max: original.Max}); err != nil {
		t.Fatal(err)
	}
	err := overwrite(path, []byte("new and longer content"))
	syscall.Setrlimit(syscall.RLIMIT_FSIZE, &original)
	if got := string(f.read("config")); err == nil || got != "old content" {
		t.Errorf("VIOLATION: got %q and the error %v", got, err)
	}
}

func TestForbiddenRefreshSpendsNoToken(t *testing.T) {
	ForbidRefresh()
	defer refreshForbidden.Store(false)
	f, p, valid := newFixture(t), newProvider(t), idToken(time.Minute)
	p.onRefresh = func() { t.Error("the refresh token was sent") }
	f.wantToken(f.mustClient(p.user(f, valid, "refresh-0")), valid)
	for _, user := range []string{p.user(f, "", "refresh-0"), `{exec: {command: "true"}}`} {
		if _, err := f.post(f.mustClient(user)); !errors.Is(err, errRefreshForbidden) {
			t.Errorf("%.20s: got %v, want %v", user, err, errRefreshForbidden)
		}
	}
}
