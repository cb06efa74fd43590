package backend

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// openError names the backend in front of an error, and likely causes after it.
type openError struct {
	url   string
	err   error
	hints []string
}

func newOpenError(raw string, err error) *openError {
	e := &openError{url: raw, err: err}
	u, parseErr := storeurl.Parse(raw)
	if parseErr != nil {
		return e
	}
	if errors.Is(err, driver.ErrDenied) {
		e.hints = passwordHints(cmp.Or(u.Password, u.Params.Get("password")))
	}
	e.hints = slices.Concat(e.hints, variableHints(kinds[u.Scheme]), fileHints(u))
	return e
}

func (e *openError) Error() string {
	text := e.err.Error()
	// pgx lists its attempts, a line each. With sslmode=prefer, only the last one shows the cause.
	if head, attempts, ok := strings.Cut(text, ":\n\t"); ok && Kind(e.url) == "postgres" {
		text = head + ": " + attempts[strings.LastIndexByte(attempts, '\t')+1:]
	}
	// A server that does not know a command repeats its arguments, which may include the password.
	if u, err := storeurl.Parse(e.url); err == nil && u.Password != "" && u.Password != u.User {
		text = strings.NewReplacer("'"+u.Password+"'", "'***'", "`"+u.Password+"`", "`***`").Replace(text)
	}
	text = console.Reword(text)
	if len(e.hints) > 0 {
		text += " (" + strings.Join(e.hints, "; ") + ")"
	}
	return Redact(e.url) + ": " + text
}

func (e *openError) Unwrap() error { return e.err }

var assignmentPattern = lazyregexp.New(`^(export +)?\w*(PASSWORD|password)\w*=`)

// passwordHints describes what may not belong to a rejected password. It is sent as it is, because it may be right.
func passwordHints(password string) []string {
	if stray := textfile.Stray(password); stray != "" {
		return []string{"the password " + stray + ", and is sent that way"}
	}
	if assignmentPattern().MatchString(password) {
		return []string{"the password looks like NAME=VALUE, and is sent whole"}
	}
	return nil
}

// variablePatterns match the environment variables that the client library of a backend reads.
var variablePatterns = map[string]lazyregexp.Regexp{
	"postgres":   lazyregexp.New(`^PG[A-Z]+$`),
	"s3":         lazyregexp.New(`^AWS_\w+$`),
	"kubernetes": lazyregexp.New(`^KUBERNETES_SERVICE_(HOST|PORT)$`),
}

// variableHints names the variables of a backend whose values have quotes or whitespace around them.
func variableHints(kind string) (hints []string) {
	pattern := variablePatterns[kind]
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		isRead := pattern != nil && pattern().MatchString(name) || name == "SSL_CERT_FILE" && usesNetwork(kind)
		if stray := textfile.Stray(value); isRead && stray != "" {
			hints = append(hints, "the value of "+name+" "+stray)
		}
	}
	return hints
}

func usesNetwork(kind string) bool { return !slices.Contains([]string{"mem", "file", "sqlite"}, kind) }

// fileHints names the files that have a byte-order mark, among those that a client library reads by itself.
func fileHints(u *storeurl.URL) (hints []string) {
	home, _ := os.UserHomeDir() // Without one, no default file is found.
	var paths []string
	switch kinds[u.Scheme] {
	case "postgres":
		path := func(param, variable, fallback string) string {
			return cmp.Or(u.Params.Get(param), os.Getenv(variable), filepath.Join(home, fallback))
		}
		paths = []string{
			path("sslrootcert", "PGSSLROOTCERT", ".postgresql/root.crt"),
			path("sslcert", "PGSSLCERT", ".postgresql/postgresql.crt"),
			path("sslkey", "PGSSLKEY", ".postgresql/postgresql.key"),
			path("passfile", "PGPASSFILE", ".pgpass"),
			path("servicefile", "PGSERVICEFILE", ".pg_service.conf"),
		}
	case "s3":
		paths = []string{
			cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws", "config")),
			cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws", "credentials")),
			os.Getenv("AWS_CA_BUNDLE"),
			os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"),
		}
	}
	if usesNetwork(kinds[u.Scheme]) {
		paths = append(paths, os.Getenv("SSL_CERT_FILE"))
	}
	for _, path := range paths {
		if textfile.HasByteOrderMark(path) {
			hints = append(hints, fmt.Sprintf("%q begins with a byte-order mark: save it as UTF-8 without one", path))
		}
	}
	return hints
}
