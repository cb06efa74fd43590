package kubeconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

const (
	// fileLifetime is how long credentials from files are used before they are read again.
	fileLifetime = time.Minute

	// renewTimeout bounds a plugin that renews credentials.
	renewTimeout = time.Minute
)

var (
	refreshForbidden    atomic.Bool
	errRefreshForbidden = fmt.Errorf("kubeconfig: %w: this command does not refresh credentials", driver.ErrDenied)
)

// ForbidRefresh is for a process that may exit before a new refresh token is saved, which would end the user's login.
// Afterwards no client refreshes an OIDC login or runs a credential plugin, which may do the same.
func ForbidRefresh() { refreshForbidden.Store(true) }

// Client returns a client that authenticates as the context's user. It gets new credentials when they expire, and after
// the server has rejected them. It follows no redirect.
func (c *Context) Client() (*http.Client, error) {
	server, err := url.Parse(c.Server)
	if err != nil || server.Host == "" || server.User != nil || server.Scheme != "https" && server.Scheme != "http" {
		return nil, invalid("the cluster's server must be https://host[:port], without credentials")
	}
	base := http.DefaultTransport.(*http.Transport).Clone()
	base.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: c.cluster.ServerName,
		InsecureSkipVerify: c.cluster.Insecure}
	// All requests share one connection, so a dead one must be noticed within a TTL.
	base.HTTP2 = &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 5 * time.Second}
	ca, err := pemOf("certificate-authority", c.cluster.CAData, c.cluster.CAFile)
	if err != nil {
		return nil, err
	}
	roots := func() *x509.CertPool { return nil }
	if ca != nil {
		if c.cluster.Insecure {
			return nil, invalid("the cluster has both a certificate-authority and insecure-skip-tls-verify: remove one")
		}
		path := c.cluster.CAFile
		if c.cluster.CAData != "" { // It takes precedence.
			path = ""
		}
		roots, err = textfile.FollowCertPool(path, ca)
		if err != nil {
			return nil, invalid("certificate-authority has %v", err)
		}
	}
	if c.cluster.Proxy != "" {
		proxy, err := url.Parse(c.cluster.Proxy)
		if err != nil || proxy.Host == "" {
			return nil, invalid("proxy-url is not a URL")
		}
		base.Proxy = http.ProxyURL(proxy)
	}
	t := &transport{base: base, fetching: make(chan struct{}, 1), fetch: c.user.fromFiles(), source: "getting credentials",
		impersonation: c.user.impersonation(), roots: roots}
	switch u := c.user; {
	case server.Scheme == "http": // As in kubectl, credentials are sent only over TLS.
		t.fetch = func(context.Context) (*credentials, error) { return &credentials{}, nil }
	case u.AuthProvider != nil && u.AuthProvider.Name != "oidc":
		return nil, invalid("user %q has the auth-provider %.40q, which kubectl does not support either: use an exec "+
			"plugin, such as gke-gcloud-auth-plugin or kubelogin", c.userName, u.AuthProvider.Name)
	case u.AuthProvider != nil && u.Exec != nil:
		return nil, invalid("user %q has both an auth-provider and an exec plugin: remove one", c.userName)
	case u.Username != "" && u.Token+u.TokenFile != "":
		return nil, invalid("user %q has both a username and a token: remove one", c.userName)
	case u.Exec != nil && u.Token+u.TokenFile+u.CertFile+u.CertData+u.Username == "":
		t.fetch = u.Exec.fetcher(c, ca)
		t.source = "waiting for the credential plugin " + u.Exec.Command
	case u.AuthProvider != nil && u.Token+u.TokenFile+u.Username == "":
		t.fetch = c.withIDToken(t.fetch)
		t.source = "waiting for the OIDC provider"
	}
	return &http.Client{Transport: t,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, nil
}

// Authenticate gets the first credentials of a client of [Context.Client], which its first request would otherwise
// wait for. It sends no request, and does nothing if ctx has ended.
func Authenticate(ctx context.Context, client *http.Client) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := client.Transport.(*transport).credentials(ctx)
	return err
}

// pemOf returns the value of a setting that is either inline, in base64, or in a file; nil if it is not set.
func pemOf(setting, data, path string) (text []byte, err error) {
	if data != "" {
		text, err = base64.StdEncoding.DecodeString(data)
	} else if path != "" {
		text, err = textfile.Read(path)
	}
	if e, ok := errors.AsType[*textfile.ReadError](err); ok {
		err = e.Err // A key or a token that was put in the wrong setting has become a plausible path.
	}
	if err != nil {
		return nil, invalid("%s: %v: check it with kubectl config view", setting, err)
	}
	return text, nil
}

// credentials authenticate requests until they expire.
type credentials struct {
	token     string
	basic     string    // user:password
	cert, key string    // in PEM form
	expires   time.Time // zero: when the server rejects them

	connections *http.Transport // they present the certificate
	rejected    atomic.Bool
}

func (c *credentials) usable() bool {
	return c != nil && !c.rejected.Load() && (c.expires.IsZero() || time.Now().Before(c.expires))
}

func (c *credentials) trusts(roots *x509.CertPool) bool {
	return c.connections.TLSClientConfig.RootCAs.Equal(roots)
}

// fetchFunc gets a user's current credentials. It is not safe for concurrent use.
type fetchFunc func(context.Context) (*credentials, error)

// fromFiles returns a function that reads the user's credentials. As in kubectl, a token file
// that is missing or empty leaves the previous token in use, which at first is that of the kubeconfig. Likewise, the
// previous certificate stays in use while its files are half written.
func (u user) fromFiles() fetchFunc {
	token := strings.TrimSpace(u.Token)
	var lastCert, lastKey string
	return func(context.Context) (*credentials, error) {
		text, err := pemOf("tokenFile", "", u.TokenFile)
		if err != nil && token == "" {
			return nil, err
		}
		token = cmp.Or(strings.TrimSpace(string(text)), token)
		c := &credentials{token: token, expires: time.Now().Add(fileLifetime)}
		if u.Username != "" {
			c.basic = u.Username + ":" + u.Password
		}
		if u.CertData+u.CertFile == "" { // kubectl ignores a key without a certificate.
			return c, nil
		}
		cert, key, err := u.readKeyPair()
		if err != nil && lastCert == "" {
			return nil, err
		}
		complete := len(cert) > 0 && !textfile.IsTruncatedPEM(cert)
		if complete || lastCert == "" {
			lastCert, lastKey = string(cert), string(key)
		}
		c.cert, c.key = lastCert, lastKey
		return c, nil
	}
}

// readKeyPair returns the user's certificate and key, if they match.
func (u user) readKeyPair() (cert, key []byte, err error) {
	cert, err = pemOf("client-certificate", u.CertData, u.CertFile)
	if err != nil {
		return nil, nil, err
	}
	key, err = pemOf("client-key", u.KeyData, u.KeyFile)
	if err != nil {
		return nil, nil, err
	}
	if _, err := textfile.KeyPair(cert, key); err != nil && len(cert)+len(key) > 0 {
		return nil, nil, invalid("the client certificate and its key: %v", err)
	}
	return cert, key, nil
}

// impersonation returns the headers that make a request act as another user, or nil.
func (u user) impersonation() http.Header {
	if u.As == "" {
		return nil
	}
	h := http.Header{"Impersonate-User": {u.As}, "Impersonate-Group": u.AsGroups}
	if u.AsUID != "" {
		h.Set("Impersonate-Uid", u.AsUID)
	}
	for key, values := range u.AsExtra {
		// The server decodes the name as a path, in which + is not a space.
		name := "Impersonate-Extra-" + strings.ReplaceAll(url.QueryEscape(key), "+", "%20")
		for _, value := range values {
			h.Add(name, value)
		}
	}
	return h
}

// transport adds credentials to requests.
type transport struct {
	base     *http.Transport
	roots    func() *x509.CertPool // returns nil for those of the system
	fetch    fetchFunc
	fetching chan struct{} // a mutex that a context can stop waiting for
	current  atomic.Pointer[credentials]

	source        string // what fetch does, for errors
	impersonation http.Header
}

// RoundTrip repeats a request once if the server rejects its credentials and there are new ones, or if the server
// cannot be verified and there is a new certificate authority. Such a request was not applied.
func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	c, err := t.credentials(req.Context())
	if err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	if t.impersonation != nil {
		req = req.Clone(req.Context())
		maps.Copy(req.Header, t.impersonation)
	}
	res, err := c.send(req)
	newAuthority := denial.IsServerCertificate(err) && !c.trusts(t.roots())
	if newAuthority {
		c.rejected.Store(true)
	}
	refused := newAuthority || err == nil && res.StatusCode == http.StatusUnauthorized
	if !refused || req.Body != nil && req.GetBody == nil {
		return res, err
	}
	next, nextErr := t.credentials(req.Context())
	if nextErr != nil || next.token == c.token && next.connections == c.connections {
		return res, err
	}
	if err == nil {
		res.Body.Close()
	}
	req = req.Clone(req.Context())
	if req.Body != nil {
		req.Body, err = req.GetBody()
		if err != nil {
			return nil, err
		}
	}
	return next.send(req)
}

func (c *credentials) send(req *http.Request) (*http.Response, error) {
	if c.token != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+c.token)
	} else if c.basic != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(c.basic)))
	}
	res, err := c.connections.RoundTrip(req)
	if err == nil && res.StatusCode == http.StatusUnauthorized {
		c.rejected.Store(true)
	}
	return res, err
}

// credentials returns usable credentials. A failure to replace earlier ones is temporary.
func (t *transport) credentials(ctx context.Context) (*credentials, error) {
	if c := t.current.Load(); c.usable() {
		return c, nil
	}
	interrupted := func() error {
		return fmt.Errorf("%w: %s: %w", driver.ErrNotDone, t.source, context.Cause(ctx))
	}
	select {
	case t.fetching <- struct{}{}:
	case <-ctx.Done():
		return nil, interrupted()
	}
	old := t.current.Load()
	if old == nil {
		c, err := t.replace(ctx, nil)
		if err != nil && ctx.Err() != nil {
			err = interrupted()
		}
		return c, err
	}

	// A plugin may need longer than one request may take, so a renewal goes on for the next request.
	var c *credentials
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewTimeout)
		defer cancel()
		var err error
		c, err = t.replace(ctx, old)
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, fmt.Errorf("%w: renewing credentials: %v", driver.ErrNotDone, err)
		}
		return c, nil
	case <-ctx.Done():
		return nil, interrupted()
	}
}

// replace fetches credentials unless old is usable, and then unlocks t.fetching.
func (t *transport) replace(ctx context.Context, old *credentials) (*credentials, error) {
	defer func() { <-t.fetching }()
	if old.usable() {
		return old, nil
	}
	c, err := t.fetch(ctx)
	if err == nil {
		err = t.connect(c, old)
	}
	if err != nil {
		return nil, err
	}
	t.current.Store(c)
	return c, nil
}

// connect gives c the connections of old, or new ones if the certificate or the authority has changed.
func (t *transport) connect(c, old *credentials) error {
	roots := t.roots()
	if old != nil && old.cert == c.cert && old.trusts(roots) {
		c.connections = old.connections
		return nil
	}
	c.connections = t.base.Clone()
	c.connections.TLSClientConfig.RootCAs = roots
	if c.cert != "" || c.key != "" {
		pair, err := textfile.KeyPair([]byte(c.cert), []byte(c.key))
		if err != nil {
			return invalid("the client certificate and its key: %v", err)
		}
		c.connections.TLSClientConfig.Certificates = []tls.Certificate{pair}
	}
	if old != nil {
		old.connections.CloseIdleConnections()
	}
	return nil
}
