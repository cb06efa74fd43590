// Package storeurl reads the URL that names a store, such as redis://user:password@host:6379/0, for all backends and
// the command line. No error of it repeats any part of the URL: what could not be read may be a password.
package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// URL is what a URL says. Its String has no secret.
type URL struct {
	Scheme         string // in lower case
	User, Password string
	Hosts          []string // host or host:port each; none if the URL has none
	Path           string   // decoded, with its slash; of scheme:path without one, if so written
	Params         url.Values
	opaque         bool // scheme:path
}

var (
	errScheme = errors.New("this is no URL; it begins with a scheme, such as redis://host")
	errSecret = errors.New("the URL has a special character where none can be: write each / ? # @ : " +
		"% of a user's name or a password as %2F %3F %23 %40 %3A %25, and an @ in the path or the parameters as %40")
	errFragment = errors.New("the URL has a #, which it cannot have; write %23 if it is part of something")
	errParams   = errors.New("the parameters of the URL cannot be read")
)

// Parse reads a URL. Its errors match driver.ErrInvalid.
func Parse(raw string) (*URL, error) {
	u, err := parse(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrInvalid, err)
	}
	return u, nil
}

func parse(raw string) (*URL, error) {
	scheme, rest, ok := strings.Cut(raw, ":")
	u := &URL{Scheme: strings.ToLower(scheme)}
	if !ok || scheme == "" || strings.Trim(u.Scheme, "abcdefghijklmnopqrstuvwxyz0123456789+.-") != "" {
		return nil, errScheme
	}
	rest, slashes := strings.CutPrefix(rest, "//")
	u.opaque = !slashes
	end := 0
	if slashes {
		if end = strings.IndexAny(rest, "/?#"); end < 0 {
			end = len(rest)
		}
	}
	// "redis://user:/secret@host" names the host "user:" to a careless reader, and its path is the password.
	if at := strings.LastIndexByte(rest, '@'); at > end && (end > 0 || strings.Contains(rest[:at], ":")) {
		return nil, errSecret
	}
	if slashes {
		if err := u.authority(rest[:end]); err != nil {
			return nil, err
		}
		rest = rest[end:]
	}
	if strings.Contains(rest, "#") {
		return nil, errFragment
	}
	path, query, _ := strings.Cut(rest, "?")
	var err error
	if u.Path, err = url.PathUnescape(path); err != nil {
		return nil, errSecret
	}
	if u.Params, err = url.ParseQuery(query); err != nil {
		return nil, errParams
	}
	return u, nil
}

// authority reads [user[:password]@]host[:port],host[:port]…
func (u *URL) authority(text string) error {
	at := strings.LastIndexByte(text, '@')
	if at >= 0 {
		user, password, _ := strings.Cut(text[:at], ":")
		var err, err2 error
		u.User, err = url.PathUnescape(user)
		u.Password, err2 = url.PathUnescape(password)
		if err != nil || err2 != nil || strings.ContainsAny(text[:at], "@ ") {
			return errSecret
		}
	}
	if text = text[at+1:]; text == "" {
		return nil
	}
	u.Hosts = strings.Split(text, ",")
	for i, h := range u.Hosts {
		host, port := SplitHost(h)
		_, err := strconv.ParseUint(port, 10, 16)
		if host == "" || strings.ContainsAny(host, ":[]@ ") && net.ParseIP(strings.Split(host, "%")[0]) == nil ||
			port != "" && err != nil || strings.HasSuffix(h, ":") {
			return fmt.Errorf("host number %d of the URL is no host[:port]", i+1)
		}
	}
	return nil
}

// SplitHost separates host[:port]. An IPv6 address loses its brackets.
func SplitHost(s string) (host, port string) {
	if rest, ok := strings.CutPrefix(s, "["); ok {
		host, port, _ = strings.Cut(rest, "]")
		return host, strings.TrimPrefix(port, ":")
	}
	host, port, _ = strings.Cut(s, ":")
	return host, port
}

// Addresses returns the hosts, each with its port or this one.
func (u *URL) Addresses(port string) []string {
	var out []string
	for _, h := range u.Hosts {
		host, own := SplitHost(h)
		out = append(out, net.JoinHostPort(host, cmp.Or(own, port)))
	}
	return out
}

// Take removes a parameter and returns its value; "" if it is not there.
func (u *URL) Take(name string) string {
	v := u.Params.Get(name)
	u.Params.Del(name)
	return v
}

// String returns the URL without user, password and parameters.
func (u *URL) String() string {
	path := (&url.URL{Path: u.Path}).EscapedPath()
	if u.opaque {
		return u.Scheme + ":" + path
	}
	return u.Scheme + "://" + strings.Join(u.Hosts, ",") + path
}
