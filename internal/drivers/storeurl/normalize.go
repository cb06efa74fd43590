package storeurl

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// maxLength bounds a URL. It leaves room for a cloud provider's access token as the password.
const maxLength = 16 << 10

// Normalize returns the URL that raw stands for. It removes the quotes and the whitespace that .env files and consoles
// leave around a value, writes the scheme in lower case, and converts these forms:
//
//	jdbc:postgresql://host/db              JDBC
//	postgresql+psycopg2://host/db          SQLAlchemy
//	host=db dbname=shop user=app           libpq
//	app:password@tcp(host:3306)/db         go-sql-driver/mysql
//
// Whitespace at the end of a directory or of a key prefix (file, SQLite, etcd, ZooKeeper) is kept, because removing it
// would select other locks. Errors match driver.ErrInvalid.
func Normalize(raw string) (string, error) {
	s, err := normalize(raw)
	if err != nil {
		return "", fmt.Errorf("%w: %w", driver.ErrInvalid, err)
	}
	return s, nil
}

var (
	schemePattern  = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9+._-]*:`)
	keywordPattern = regexp.MustCompile(`^[\w ]+=`)
	dsnPattern     = regexp.MustCompile(`^(?:([^:]*?)(?::(.*))?@)?(?:(tcp[46]?|unix)\((.*)\))?/([^/?]*)(\?.*)?$`)
)

// pathSchemes are those whose path is part of a lock's identity.
var pathSchemes = []string{"file", "sqlite", "sqlite3", "etcd", "etcds", "zk", "zks", "zookeeper", "zookeepers"}

func normalize(raw string) (string, error) {
	if len(raw) > maxLength {
		return "", fmt.Errorf("the URL has %d bytes; the limit is %d", len(raw), maxLength)
	}
	s := strings.TrimLeftFunc(raw, textfile.IsBlank)
	if inner := textfile.Unquote(s); inner != strings.TrimRightFunc(s, textfile.IsBlank) {
		s = strings.TrimLeftFunc(inner, textfile.IsBlank)
	}
	trimmed := strings.TrimRightFunc(s, textfile.IsBlank)
	switch {
	case trimmed == "":
		return "", errors.New("the URL is empty")
	case strings.ContainsRune(`"'“‘`, []rune(s)[0]):
		return "", errors.New("the URL begins with a quote that is not closed at its end: remove the quotes")
	case keywordPattern.MatchString(s):
		return fromKeywords(trimmed)
	}
	if len(s) > 5 && strings.EqualFold(s[:5], "jdbc:") && schemePattern.MatchString(s[5:]) &&
		!strings.Contains(s, "@tcp(") {
		s = s[5:]
	}
	prefix := schemePattern.FindString(s)
	scheme, rest := strings.ToLower(strings.TrimSuffix(prefix, ":")), s[len(prefix):]
	isPath := slices.Contains(pathSchemes, scheme)
	if !isPath && !strings.HasPrefix(rest, "//") {
		if m := dsnPattern.FindStringSubmatch(trimmed); m != nil && (m[3] != "" || strings.Contains(trimmed, "@/")) {
			// An @ after the login may be the real end of a password that contains "@/".
			if strings.Contains(m[5]+m[6], "@") || m[3] != "unix" && strings.Contains(m[4], "@") {
				return "", errSecret
			}
			return fromDSN(m), nil
		}
	}
	if prefix == "" {
		return "", errScheme
	}
	switch base, _, _ := strings.Cut(scheme, "+"); base {
	case "postgres", "postgresql", "mysql", "mariadb":
		scheme = base
	case "mysql2":
		scheme = "mysql"
	}
	authority, hasAuthority := strings.CutPrefix(rest, "//")
	if endsInPath := !strings.Contains(rest, "?") && (!hasAuthority || strings.Contains(authority, "/")); !isPath ||
		!endsInPath {
		rest = strings.TrimRightFunc(rest, textfile.IsBlank)
	}
	if scheme == "mysql" { // mysql://user:password@tcp(host)/db, as golang-migrate has it
		rest = tcpPattern.ReplaceAllString(rest, "$1$2/")
	}
	return scheme + ":" + rest, nil
}

var tcpPattern = regexp.MustCompile(`^(//(?:[^/]*@)?)tcp\(([^()/]*)\)/`)

// fromDSN converts a match of dsnPattern.
func fromDSN(m []string) string {
	u := &URL{Scheme: "mysql", User: m[1], Password: m[2], Path: "/" + m[5]}
	if name, err := url.PathUnescape(m[5]); err == nil {
		u.Path = "/" + name
	}
	query := m[6]
	switch network, address := m[3], m[4]; {
	case network == "unix":
		query = strings.TrimPrefix(query, "?")
		if query != "" {
			query = "&" + query
		}
		query = "?socket=" + escape(address) + query
	case address == "":
		u.Hosts = []string{"127.0.0.1"}
	default:
		u.Hosts = []string{address}
	}
	return u.Encode() + query
}

var (
	pairPattern   = regexp.MustCompile(`^\s*([a-z_]+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)*))(?:\s+|$)`)
	escapePattern = regexp.MustCompile(`\\(.)`)
)

// fromKeywords converts a connection string of libpq.
func fromKeywords(s string) (string, error) {
	errForm := errors.New("this is neither a URL nor libpq's \"host=… dbname=…\"; " +
		"write only the URL, such as postgres://user@host:5432/database or redis://host:6379")
	u := &URL{Scheme: "postgres", Params: url.Values{}}
	for s != "" {
		m := pairPattern.FindStringSubmatch(s)
		if m == nil || m[1] != "password" && strings.Contains(m[0], "://") { // a URL, which may have a password
			return "", errForm
		}
		u.Params.Set(m[1], escapePattern.ReplaceAllString(m[2]+m[3], "$1"))
		s = s[len(m[0]):]
	}
	host := u.Params.Get("host")
	if !u.Params.Has("host") && !u.Params.Has("dbname") && !u.Params.Has("service") || strings.Contains(host, ";") {
		return "", errForm
	}
	u.User, u.Password, u.Path = u.Take("user"), u.Take("password"), "/"+u.Take("dbname")
	if host != "" && !strings.ContainsAny(host, "/,@") { // sockets and lists stay parameters
		u.Params.Del("host")
		u.Hosts = []string{strings.TrimSuffix(net.JoinHostPort(host, u.Take("port")), ":")}
	}
	return u.Encode(), nil
}
