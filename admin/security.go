package admin

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// contentSecurityPolicy allows only the page's own resources, and no framing. Names, notes and labels are untrusted:
// even if one were ever parsed as HTML, it could not run or load anything.
const contentSecurityPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src " +
	"'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// secure sets the security headers, and refuses cross-origin, misdirected and oversized requests.
func (p *Page) secure(next http.Handler) http.Handler {
	// Browsers send the origin of a request, so forms need no CSRF token.
	next = http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Frame-Options", "DENY")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin") // URLs contain lock names
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if !p.allowsHost(r.Host) {
			why := fmt.Sprintf("The host %.100q is not allowed. Add it to the hosts of the page, as with --host.", r.Host)
			http.Error(w, why, http.StatusMisdirectedRequest)
			return
		}
		if len(r.URL.RawQuery) > maxQuery || oversized(r.URL.Query()) {
			http.Error(w, tooLong, http.StatusRequestURITooLong)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authorize reads the form of an action, and returns the page of its lock or job. If the request is malformed or its
// user may not act, it responds and returns nil.
func (p *Page) authorize(w http.ResponseWriter, r *http.Request, kind pageKind) *pageData {
	r.Body = http.MaxBytesReader(w, r.Body, maxQuery)
	if err := r.ParseForm(); err != nil {
		http.Error(w, "The form cannot be read.", http.StatusBadRequest)
		return nil
	}
	if oversized(url.Values{"name": r.Form["name"], "reason": r.Form["reason"]}) {
		http.Error(w, tooLong, http.StatusRequestEntityTooLarge)
		return nil
	}
	r.URL.RawQuery = url.Values{"store": {r.Form.Get("store")}, "name": {r.Form.Get("name")}, "holders": r.Form["holders"]}.Encode()
	s := p.pageData(r, kind)
	s.Reason = strings.TrimSpace(r.PostForm.Get("reason"))
	switch {
	case s.Breaker == "":
		http.Error(w, "This page is read-only: actions are disabled, or not allowed for this user.", http.StatusForbidden)
		return nil
	case s.refuseUnknown(w):
		return nil
	}
	return s
}

// allowsHost reports whether the page is served under that host. An IP address cannot be used for DNS rebinding.
func (p *Page) allowsHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.Trim(host, "[]."))
	return host == "localhost" || net.ParseIP(host) != nil ||
		slices.ContainsFunc(p.opts.Hosts, func(h string) bool { return strings.EqualFold(h, host) })
}

// maxQuery bounds a query or form: it has room for four percent-encoded values of the largest size.
const maxQuery = 4 * (3*driver.MaxName + 16)

var tooLong = fmt.Sprintf("The request is too long: a name or search text has at most %d bytes.", driver.MaxName)

// oversized reports whether a parameter is longer than any lock name.
func oversized(params url.Values) bool {
	for _, values := range params {
		if slices.ContainsFunc(values, func(v string) bool { return len(v) > driver.MaxName }) {
			return true
		}
	}
	return false
}

// withoutPassword removes the password from the user information of a URL, and leaves the rest as it was written.
func withoutPassword(rawURL string) string {
	scheme, rest, _ := strings.Cut(rawURL, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	at := strings.LastIndex(rest[:end], "@")
	user, _, hasPassword := strings.Cut(rest[:max(at, 0)], ":")
	switch {
	case !hasPassword:
		return rawURL
	case user == "":
		return scheme + "://" + rest[at+1:]
	}
	return scheme + "://" + user + rest[at:]
}
