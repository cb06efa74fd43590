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
	if source := backend.PasswordSource(g.passwordFile); len(args) > 1 && source != "" {
		g.log.warn("%s is ignored for several backends: put each password in its URL", source)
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

// stores returns the backends that the arguments [NAME=]URL of serve and top name. They connect on first use.
func (g *globals) stores(args []string) ([]admin.Store, error) {
	names, urls := make([]string, max(len(args), 1)), slices.Clone(args)
	for i, arg := range args {
		name, url, ok := strings.Cut(arg, "=")
		_, err := backend.Normalize(arg) // succeeds for libpq's host=…
		if ok && !strings.ContainsAny(name, ":/?") && (err != nil || backend.IsURL(url)) {
			names[i], urls[i] = name, url
		}
		if len(names[i]) > maxBackendName {
			return nil, usage("argument %d: NAME has %d bytes; the limit is %d", i+1, len(name), maxBackendName)
		}
	}
	targets, err := g.targets(urls)
	if err != nil {
		return nil, err
	}
	for i, t := range targets {
		if err := backend.Check(t.url, t.prefix); err != nil {
			return nil, backendFailure(t.source, err)
		}
		if names[i] = cmp.Or(names[i], backend.Redact(t.url)); slices.Contains(names[:i], names[i]) {
			return nil, usage("two backends are called %s: name them, as NAME=URL", names[i])
		}
	}
	var all []admin.Store
	for i, t := range targets {
		all = append(all, admin.Store{Name: names[i], URL: backend.Public(t.url), Prefix: t.prefix,
			Client: pawl.New(g.newReader(t))})
	}
	return all, nil
}

const maxBackendName = 256
