package kubeconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// expiryMargin is how long before its expiry an ID token is replaced, as in kubectl.
	expiryMargin = 10 * time.Second

	// raceDelay is how long kubectl may take to save the tokens that it got for the same refresh token.
	raceDelay = 500 * time.Millisecond

	// maxLoginWait is how long a refresh waits for that of another pawl process.
	maxLoginWait = 5 * time.Second
)

// authProvider is the predecessor of credential plugins. kubectl still supports one of them, oidc.
type authProvider struct {
	Name   string
	Config map[string]string
}

// tokens are the part of an oidc provider's configuration that a refresh changes.
type tokens struct {
	ID      string `json:"id_token"`
	Refresh string `json:"refresh_token"`
}

func (p *authProvider) tokens() tokens {
	return tokens{p.Config["id-token"], p.Config["refresh-token"]}
}

// usableUntil returns when the ID token has to be replaced. That is in the past unless it is a JWT with an expiry time.
func (t tokens) usableUntil() time.Time {
	var claims struct{ Exp float64 }
	if parts := strings.Split(t.ID, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		json.Unmarshal(payload, &claims)
	}
	return time.Unix(int64(claims.Exp), 0).Add(-expiryMargin)
}

func (t tokens) usable() bool { return time.Now().Before(t.usableUntil()) }

// oidcLogin is a user's login at an OpenID Connect provider. kubectl and other processes share it through the kubeconfig:
// many providers accept a refresh token only once, so whoever uses it must save the next one. It is not safe for
// concurrent use.
type oidcLogin struct {
	config     map[string]string
	file, user string
	current    tokens
	inFile     tokens // when it was last read or written
}

// withIDToken returns a function that adds the user's ID token to the credentials of fetch.
func (c *Context) withIDToken(fetch fetchFunc) fetchFunc {
	p := c.user.AuthProvider
	login := &oidcLogin{config: p.Config, file: c.userFile, user: c.userName, current: p.tokens(), inFile: p.tokens()}
	return func(ctx context.Context) (*credentials, error) {
		creds, err := fetch(ctx)
		if err != nil {
			return nil, err
		}
		if err := login.update(ctx); err != nil {
			return nil, err
		}
		creds.token = login.current.ID
		if until := login.current.usableUntil(); until.Before(creds.expires) {
			creds.expires = until
		}
		return creds, nil
	}
}

// update gets a usable ID token: the current one, one that another process has saved, or a new one.
func (l *oidcLogin) update(ctx context.Context) error {
	l.reload()
	if l.current.usable() {
		return nil
	}
	if refreshForbidden.Load() {
		return errRefreshForbidden
	}
	// A provider may end the whole login if a refresh token is used twice. The wait is limited, because the process
	// that has the lock may be paused.
	wait, cancel := context.WithTimeout(ctx, maxLoginWait)
	defer cancel()
	unlock := lockLogin(wait, l.file)
	defer unlock()
	l.reload()
	if l.current.usable() {
		return nil
	}
	if l.current.Refresh == "" {
		return l.denied("has no valid id-token and no refresh-token")
	}
	next, err := l.refresh(ctx)
	if errors.Is(err, driver.ErrDenied) {
		task.Sleep(ctx, raceDelay)
		l.reload()
		if l.current.usable() {
			return nil
		}
	}
	if err != nil {
		return err
	}
	l.current = next
	if err := l.save(next); err != nil {
		slog.Warn("the new OIDC tokens cannot be saved in the kubeconfig, so the next command may need a new login",
			"err", err)
		return nil
	}
	l.inFile = next
	return nil
}

// reload adopts the tokens in the kubeconfig if another process has changed them.
func (l *oidcLogin) reload() {
	if !textfile.IsRegular(l.file) { // A pipe can be read only once.
		return
	}
	f, _ := read(l.file) // Without the file, the current tokens stay in use.
	e, _ := find(f.Users, "user", l.user)
	p := e.User.AuthProvider
	if p == nil || p.Config["idp-issuer-url"] != l.config["idp-issuer-url"] || p.tokens() == l.inFile {
		return
	}
	l.inFile = p.tokens()
	l.current = l.inFile
}

func (l *oidcLogin) denied(reason string) error {
	return fmt.Errorf("kubeconfig: %w: the OIDC login of user %q %s: log in again", driver.ErrDenied, l.user, reason)
}

// refresh exchanges the refresh token for new tokens.
func (l *oidcLogin) refresh(ctx context.Context) (tokens, error) {
	if l.config["idp-issuer-url"] == "" || l.config["client-id"] == "" {
		return tokens{}, invalid("the auth-provider of user %q needs an idp-issuer-url and a client-id", l.user)
	}
	client, err := l.providerClient()
	if err != nil {
		return tokens{}, err
	}
	defer client.CloseIdleConnections()
	endpoint, err := l.tokenEndpoint(ctx, client)
	if err != nil {
		return tokens{}, err
	}
	// A provider takes the client's credentials in a header or in the form. Like kubectl, try them in that order.
	id, secret := l.config["client-id"], l.config["client-secret"]
	form := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {l.current.Refresh}}
	basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(id) + ":" + url.QueryEscape(secret)))
	next, err := l.requestTokens(ctx, client, endpoint, form, http.Header{"Authorization": {"Basic " + basic}})
	if err == nil {
		return next, nil
	}
	form.Set("client_id", id)
	if secret != "" {
		form.Set("client_secret", secret)
	}
	next, secondErr := l.requestTokens(ctx, client, endpoint, form, nil)
	if secondErr == nil {
		return next, nil
	}
	return tokens{}, fmt.Errorf("%w; with the client's credentials in the form: %w", err, secondErr)
}

func (l *oidcLogin) providerClient() (*http.Client, error) {
	const setting = "idp-certificate-authority"
	ca, err := pemOf(setting, l.config[setting+"-data"], l.config[setting])
	if err != nil {
		return nil, err
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != nil {
		t.TLSClientConfig.RootCAs, err = textfile.CertPool(ca)
		if err != nil {
			return nil, invalid("%s has %v", setting, err)
		}
	}
	return &http.Client{Transport: t}, nil
}

// tokenEndpoint reads the provider's discovery document.
func (l *oidcLogin) tokenEndpoint(ctx context.Context, client *http.Client) (string, error) {
	address := strings.TrimSuffix(l.config["idp-issuer-url"], "/") + "/.well-known/openid-configuration"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", invalid("idp-issuer-url is not a URL")
	}
	var document struct {
		TokenEndpoint string `json:"token_endpoint"`
	}
	status, err := doJSON(client, req, &document)
	if err != nil {
		return "", err
	}
	if document.TokenEndpoint == "" {
		return "", fmt.Errorf("kubeconfig: %s names no token_endpoint (status %d): check idp-issuer-url",
			req.URL.Redacted(), status)
	}
	return document.TokenEndpoint, nil
}

func (l *oidcLogin) requestTokens(ctx context.Context, client *http.Client, endpoint string, form url.Values,
	header http.Header) (tokens, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return tokens{}, invalid("the OIDC provider's token_endpoint is not a URL")
	}
	maps.Copy(req.Header, header)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	var response struct {
		tokens
		Error string // a code; the description beside it may quote a token
	}
	status, err := doJSON(client, req, &response)
	switch {
	case err != nil:
		return tokens{}, err
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests:
		return tokens{}, fmt.Errorf("kubeconfig: the OIDC provider failed with status %d", status)
	case status != http.StatusOK:
		return tokens{}, l.denied(fmt.Sprintf("cannot be refreshed (status %d, %.40q)", status, response.Error))
	case response.ID == "":
		return tokens{}, l.denied("was refreshed without an id_token, which needs the scope openid")
	}
	return tokens{ID: response.ID, Refresh: cmp.Or(response.Refresh, l.current.Refresh)}, nil
}

// doJSON sends a request and decodes the response into v. A body that is not JSON leaves v unchanged.
func doJSON(client *http.Client, req *http.Request, v any) (status int, err error) {
	res, err := client.Do(req)
	if err != nil {
		return 0, fmt.Errorf("kubeconfig: the OIDC provider cannot be reached: %w", err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil {
		return 0, fmt.Errorf("kubeconfig: reading the OIDC provider's response: %w", err)
	}
	json.Unmarshal(body, v)
	return res.StatusCode, nil
}
