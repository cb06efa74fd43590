package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

const maxBackendName = 256

// storesOf returns the backends that the arguments [NAME=]URL of serve and top name. They connect on first use.
func storesOf(g *cmdkit.Globals, args []string) ([]admin.Store, error) {
	names, urls := make([]string, max(len(args), 1)), slices.Clone(args)
	for i, arg := range args {
		names[i], urls[i] = cutName(arg)
		if len(names[i]) > maxBackendName {
			return nil, exit.Usagef("argument %d: NAME has %d bytes; the limit is %d", i+1, len(names[i]), maxBackendName)
		}
	}
	targets, err := g.Targets(urls)
	if err != nil {
		return nil, err
	}
	for i, t := range targets {
		names[i] = cmp.Or(names[i], backend.Redact(t.URL))
		if slices.Contains(names[:i], names[i]) {
			return nil, exit.Usagef("two backends are called %s: name them, as NAME=URL", names[i])
		}
	}
	if len(targets) > 1 {
		g.AddNamedPasswords(names, targets)
	}
	for _, t := range targets {
		if err := g.CheckTarget(t); err != nil {
			return nil, err
		}
	}
	var all []admin.Store
	for i, t := range targets {
		t.Source = names[i] // Whoever reads its errors on the page has not seen the command.
		all = append(all, admin.Store{Name: names[i], URL: backend.Public(t.URL), Prefix: t.Prefix,
			Client: pawl.New(g.NewReader(t))})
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
