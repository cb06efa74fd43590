package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
)

// targets returns the backends of the URLs in args or, without any, the chosen one.
func (g *globals) targets(args []string) ([]target, error) {
	if len(args) == 0 {
		t, err := g.target()
		return []target{t}, err
	}
	if g.backend != "" {
		g.log.warn("--backend is ignored, since there is a URL argument")
	}
	var all []target
	for i, arg := range args {
		t, err := g.newTarget(arg, fmt.Sprint("argument ", i+1))
		if err != nil {
			return nil, err
		}
		t.shared = len(args) > 1
		all = append(all, t)
	}
	return all, nil
}

// cutName splits an argument [NAME=]URL. A DSN of libpq begins like one with a name: "host=db user=app" has none, and
// "main=host=db user=app" has one.
func cutName(arg string) (name, url string) {
	name, url, ok := strings.Cut(arg, "=")
	if !ok || strings.ContainsAny(name, ":/?") {
		return "", arg
	}
	if backend.Kind(arg) == "" || backend.IsURL(url) {
		return name, url
	}
	// The whole argument is a DSN of libpq, so it has a name only if the rest is a DSN too. Several settings may look like
	// a DSN of MySQL by chance, as in "host=db password=a@/b".
	rest := backend.Kind(url)
	restIsDSN := rest == "postgres" || rest == "mysql" && len(strings.Fields(url)) == 1
	if restIsDSN && !slices.Contains(freeTextKeywords, name) {
		return name, url
	}
	return "", arg
}

// freeTextKeywords are keywords of libpq whose values may look like a setting, as a password in base64 does.
var freeTextKeywords = []string{"password", "sslpassword", "application_name"}

// stores returns the backends that the arguments [NAME=]URL of serve and top name. They connect on first use.
func (g *globals) stores(args []string) ([]admin.Store, error) {
	names, urls := make([]string, max(len(args), 1)), slices.Clone(args)
	for i, arg := range args {
		names[i], urls[i] = cutName(arg)
		if len(names[i]) > maxBackendName {
			return nil, usage("argument %d: NAME has %d bytes; the limit is %d", i+1, len(names[i]), maxBackendName)
		}
	}
	targets, err := g.targets(urls)
	if err != nil {
		return nil, err
	}
	for i, t := range targets {
		names[i] = cmp.Or(names[i], backend.Redact(t.url))
		if slices.Contains(names[:i], names[i]) {
			return nil, usage("two backends are called %s: name them, as NAME=URL", names[i])
		}
	}
	if len(targets) > 1 {
		g.addNamedPasswords(names, targets)
	}
	for _, t := range targets {
		if err := g.check(t); err != nil {
			return nil, err
		}
	}
	var all []admin.Store
	for i, t := range targets {
		t.source = names[i] // Whoever reads its errors on the page has not seen the command.
		all = append(all, admin.Store{Name: names[i], URL: backend.Public(t.url), Prefix: t.prefix,
			Client: pawl.New(g.newReader(t))})
	}
	return all, nil
}

// addNamedPasswords adds the password file's lines NAME=PASSWORD to the URLs of several targets.
func (g *globals) addNamedPasswords(names []string, targets []target) {
	var urls []string
	for _, t := range targets {
		urls = append(urls, t.url)
	}
	urls, warnings := backend.WithNamedPasswords(names, urls, g.passwordFile)
	for i := range targets {
		targets[i].url = urls[i]
	}
	for _, w := range warnings {
		g.log.warn("%s", w)
	}
}

// check refuses a target that can never be opened, without waiting for a server.
func (g *globals) check(t target) error {
	url, passwordErr := g.withPassword(t)
	if passwordErr != nil {
		url = t.url // The file may appear later, and every attempt to connect reports it until then.
	}
	if err := backend.Check(url, t.prefix); err != nil {
		return cmp.Or[error](passwordErr, backendFailure(t.source, err))
	}
	return nil
}

const maxBackendName = 256
